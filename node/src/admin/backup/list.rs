//! Lists the content of the stores for a backup.

use futures::{FutureExt as _, future::try_join_all};
use tokio::sync::mpsc;
use zot_admin::AdminResponses;
use zot_backup::ContentPart;
use zot_contract::BoxError;
use zot_maintenance::CollectionHold;
use zot_oci::RepositoryName;

use crate::admin::execute::NodeAdministration;

/// The most parts that wait to be sent.
const WAITING_MAX: usize = 64;

impl NodeAdministration {
    /// Sends all [`ContentPart`]s, and then keeps garbage collection back until the caller is gone.
    pub(in crate::admin) async fn list_content(
        &self,
        answers: &AdminResponses,
    ) -> Result<(), BoxError> {
        let stores = self.node.stores();
        let mut holds = Vec::with_capacity(stores.len());
        for store in stores {
            holds.push(CollectionHold::take(&store.engine.content).await?);
        }
        let keeping: Vec<_> = holds.iter().map(|hold| hold.keep().boxed()).collect();
        let holding = async { try_join_all(keeping).await.map(drop).map_err(BoxError::from) };
        let listing = async {
            for store in stores {
                let (sender, mut parts) = mpsc::channel(WAITING_MAX);
                let is_here = |name: &RepositoryName| std::ptr::eq(self.node.store_of(name), store);
                let listing = async {
                    let sender = sender;
                    zot_backup::list_content(&store.engine.content, &is_here, &sender)
                        .await
                        .map_err(BoxError::from)
                };
                let sending = async {
                    while let Some(part) = parts.recv().await {
                        answers.item(&part).await?;
                    }
                    Ok(())
                };
                tokio::try_join!(listing, sending)?;
            }
            answers.item(&ContentPart::End).await?;
            answers.closed().await;
            Ok(())
        };
        let outcome = tokio::select! {
            failed = holding => failed,
            listed = listing => listed,
        };
        for hold in &mut holds {
            hold.release().await;
        }
        outcome
    }
}
