//! The server for the rows of projects.

use tonic::{Request, Response};
use zot_contract::{ProjectRowRange, ProjectRowWrite};
use zot_proto::{
    convert::{parse, required},
    v1::{self, project_service_server::ProjectService},
};

use super::GrpcRegistry;
use crate::status::{RpcResult, refusal};

#[tonic::async_trait]
impl ProjectService for GrpcRegistry {
    async fn get_project_rows(
        &self,
        request: Request<v1::GetProjectRowsRequest>,
    ) -> RpcResult<v1::GetProjectRowsResponse> {
        let asked = request.into_inner();
        let (cx, keeper) = (required("context", asked.context)?, parse("keeper", &asked.keeper)?);
        let found = self.registry.get_project_rows(&cx, &keeper, &asked.keys).await;
        let found = found.map_err(|error| refusal(&error))?;
        let values = found.into_iter().map(Option::unwrap_or_default).collect();
        Ok(Response::new(v1::GetProjectRowsResponse { values }))
    }

    async fn list_project_rows(
        &self,
        request: Request<v1::ListProjectRowsRequest>,
    ) -> RpcResult<v1::ListProjectRowsResponse> {
        let v1::ListProjectRowsRequest { context, keeper, prefix, after, rows_max } =
            request.into_inner();
        let (cx, keeper) = (required("context", context)?, parse("keeper", &keeper)?);
        let range = ProjectRowRange { prefix, after, rows_max: rows_max as usize };
        let page = self.registry.list_project_rows(&cx, &keeper, &range).await;
        let page = page.map_err(|error| refusal(&error))?;
        let rows = page.entries.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::ListProjectRowsResponse { rows, more: page.more }))
    }

    async fn write_project_rows(
        &self,
        request: Request<v1::WriteProjectRowsRequest>,
    ) -> RpcResult<v1::WriteProjectRowsResponse> {
        let asked = request.into_inner();
        let (cx, keeper) = (required("context", asked.context)?, parse("keeper", &asked.keeper)?);
        let writes: Vec<ProjectRowWrite> = asked.writes.into_iter().map(Into::into).collect();
        let written = self.registry.write_project_rows(&cx, &keeper, &writes).await;
        let is_written = written.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::WriteProjectRowsResponse { is_written }))
    }
}
