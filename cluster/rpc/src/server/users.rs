//! The server for user records.

use tonic::{Request, Response};
use zot_contract::UserRevision;
use zot_proto::{
    convert::{parse, required},
    v1::{self, user_service_server::UserService},
};

use super::GrpcRegistry;
use crate::status::{RpcResult, refusal};

#[tonic::async_trait]
impl UserService for GrpcRegistry {
    async fn find_user(
        &self,
        request: Request<v1::FindUserRequest>,
    ) -> RpcResult<v1::FindUserResponse> {
        let asked = request.into_inner();
        let (cx, user) = (required("context", asked.context)?, parse("user", &asked.user)?);
        let found = self.registry.find_user(&cx, &user).await.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::FindUserResponse { found: found.as_ref().map(v1::FoundUser::from) }))
    }

    async fn list_users(&self, request: Request<v1::ListUsersRequest>) -> RpcResult<v1::Page> {
        let asked = request.into_inner();
        let (cx, page) = (required("context", asked.context)?, required("page", asked.page)?);
        let page = self.registry.list_users(&cx, &page).await.map_err(|error| refusal(&error))?;
        Ok(Response::new(page.into()))
    }

    async fn save_user(
        &self,
        request: Request<v1::SaveUserRequest>,
    ) -> RpcResult<v1::SaveUserResponse> {
        let asked = request.into_inner();
        let (cx, user) = (required("context", asked.context)?, parse("user", &asked.user)?);
        let record = required("record", asked.record)?;
        let saved =
            self.registry.save_user(&cx, &user, asked.expected.map(UserRevision), &record).await;
        saved.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::SaveUserResponse {}))
    }
}
