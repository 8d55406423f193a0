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

#[tokio::test(start_paused = true)]
async fn member_moves_to_a_host_after_another_has_moved_away() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(3));
            run.desired.members.insert("m2".to_owned(), placement(1));
            assert_refused(run, PlanOptions::default(), "First apply with m2 still on h2").await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_moves_to_the_host_of_a_removed_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.remove("m1");
            run.desired.members.insert("m2".to_owned(), placement(1));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn two_members_swap_their_hosts() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(2));
            run.desired.members.insert("m2".to_owned(), placement(1));
            run.converge().await
        })
    })
    .await;
}
