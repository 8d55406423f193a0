//! Regression scenarios in which a member's name moves to another host.

use super::*;

/// "etcd is already running on the host" would advise stopping the member that is to be renamed.
#[tokio::test(start_paused = true)]
async fn reused_name_and_host_are_the_only_error() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(3));
            run.desired.members.insert("other".to_owned(), placement(1));
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            let summaries: Vec<&str> =
                result.diagnostics.iter().map(|error| error.summary).collect();
            assert_eq!(summaries, ["Cannot reuse a name and its host in one change"]);
            run.converge().await
        })
    })
    .await;
}

