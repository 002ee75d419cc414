//! Streams a result page of referrers.

use futures::{StreamExt as _, stream};
use prost::Message as _;
use zot_contract::ListPage;
use zot_oci::Descriptor;
use zot_proto::{
    convert::{parse, required},
    v1,
};

use super::{GrpcRegistry, ResponseStream};
use crate::{
    PIECE_BYTES_MAX,
    flow::flow_of,
    status::{Refusal, refusal},
};

impl GrpcRegistry {
    pub(crate) async fn stream_referrers(
        &self,
        asked: v1::ListReferrersRequest,
    ) -> Result<ResponseStream<v1::ReferrersPart>, Refusal> {
        let (repository, subject) =
            (parse("repository", &asked.repository)?, parse("subject", &asked.subject)?);
        let flow = flow_of(asked.context.as_ref());
        let (cx, page) = (required("context", asked.context)?, required("page", asked.page)?);
        let page = flow
            .scope(self.registry.list_referrers(&cx, &repository, &subject, &page))
            .await
            .map_err(|error| refusal(&error))?;
        Ok(stream::iter(parts(page).into_iter().map(Ok)).boxed())
    }
}

/// The result page in parts that stay far below the limit of a message: annotations may make
/// descriptors large.
fn parts(page: ListPage<Descriptor>) -> Vec<v1::ReferrersPart> {
    let (mut parts, mut part, mut part_bytes) = (Vec::new(), v1::ReferrersPart::default(), 0);
    for descriptor in page.entries.into_iter().map(v1::Descriptor::from) {
        let bytes = descriptor.encoded_len();
        if part_bytes + bytes > PIECE_BYTES_MAX && part_bytes > 0 {
            parts.push(std::mem::take(&mut part));
            part_bytes = 0;
        }
        part_bytes += bytes;
        part.descriptors.push(descriptor);
    }
    (part.last, part.more) = (true, page.more);
    parts.push(part);
    parts
}
