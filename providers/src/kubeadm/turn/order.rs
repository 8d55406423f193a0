//! The one order in which nodes get a change.

/// The place of a node among those that get the same change, earliest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Precedence {
    /// The interrupted change itself may have stopped its API server.
    DownAndResumed,
    /// An API server that is down takes nothing away, and the gates of the others may wait for it.
    Down,
    /// What an interrupted run has written may be bad, so it is verified or rolled back before a
    /// node that serves gets it too.
    Resumed,
    /// It has nothing to lose, and a healthy node may have the only scheduler that works.
    Broken,
    /// Nothing is known to be wrong with it.
    Healthy,
}

impl Precedence {
    /// `is_broken` is true if any of the node's own parts does not work.
    pub fn of(attempt: NodeAttempt, is_api_server_down: bool, is_broken: bool) -> Precedence {
        match (attempt, is_api_server_down) {
            (NodeAttempt::Resumed, true) => Precedence::DownAndResumed,
            (NodeAttempt::First, true) => Precedence::Down,
            (NodeAttempt::Resumed, false) => Precedence::Resumed,
            (NodeAttempt::First, false) if is_broken => Precedence::Broken,
            (NodeAttempt::First, false) => Precedence::Healthy,
        }
    }
}

/// Whether an earlier run has begun a node's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAttempt {
    /// Whatever is broken on the node was broken before.
    First,
    /// The change itself may have broken the node.
    Resumed,
}

impl NodeAttempt {
    /// Returns the attempt at a change that an earlier run may have left unfinished.
    pub fn resumed_if(is_unfinished: bool) -> NodeAttempt {
        if is_unfinished { NodeAttempt::Resumed } else { NodeAttempt::First }
    }
}
