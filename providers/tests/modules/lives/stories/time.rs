//! Stories of clocks that jump, and of answers that come late.

use super::*;

/// By the clock here all certificates have ended. New ones would be valid on no host.
#[tokio::test(start_paused = true)]
async fn a_wrong_clock_renews_nothing() {
    story(1, |life| {
        Box::pin(async move {
            life.set_own_clock(400 * 86_400).await;
            is_refused(life, Goal::RenewOnly.into(), "h0: 400 days behind the clock here").await
        })
    })
    .await;
}

/// A CA has no host whose clock it could be held against.
#[tokio::test(start_paused = true)]
async fn a_wrong_clock_makes_no_ca() {
    story(1, |life| {
        Box::pin(async move {
            life.set_own_clock(86_400).await;
            life.wish.authorities.push(AUTHORITIES[1]);
            is_refused(life, PlanOptions::default(), "A clock is wrong").await
        })
    })
    .await;
}

/// All of them would be started at once.
#[tokio::test(start_paused = true)]
async fn members_that_answer_late_are_not_down() {
    story(3, |life| {
        Box::pin(async move {
            life.wish.flag = 1;
            life.simulation.overload(["h0", "h1", "h2"].map(str::to_owned));
            is_refused(life, PlanOptions::default(), "no answer within").await
        })
    })
    .await;
}

/// The only member that answers has a leader, so the late one carries the quorum.
#[tokio::test(start_paused = true)]
async fn a_late_member_may_carry_the_quorum() {
    story(3, |life| {
        Box::pin(async move {
            life.wish.flag_of = Some("m1".to_owned());
            life.simulation.kill("h0");
            life.simulation.overload(["h1".to_owned()]);
            is_refused(life, PlanOptions::default(), "m1 is left alone").await
        })
    })
    .await;
}

/// The restored cluster does not list them, but they were not removed from it.
#[tokio::test(start_paused = true)]
async fn late_members_may_be_another_cluster() {
    story(3, |life| {
        Box::pin(async move {
            life.restores_a_minority().await?;
            life.wish.flag = 1;
            life.simulation.overload(["h1", "h2"].map(str::to_owned));
            is_refused(life, PlanOptions::default(), "It is not known whether a cluster runs").await
        })
    })
    .await;
}

/// The plan has counted on it.
#[tokio::test(start_paused = true)]
async fn a_member_dies_before_the_plan_is_approved() {
    story(3, |life| {
        Box::pin(async move {
            life.wish.flag_of = Some("m1".to_owned());
            life.dies_meanwhile(2);
            assert_eq!(life.apply(PlanOptions::default(), FOREVER).await?.end, End::Part);
            Ok(())
        })
    })
    .await;
}
