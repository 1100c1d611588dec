//! Follows a tunnel's login by watching the frames to and from its session.

use tokio::sync::watch;

use super::from_xml::Frame;
use super::schema;

/// The position of `commandId` in a frame, after its size and type.
const COMMAND_ID_AT: usize = 5;

/// The position of a response's `correlationId`, after its `commandId` and `responseRequired`.
const CORRELATION_ID_AT: usize = COMMAND_ID_AT + 5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// The client has not tried to log in, or was refused.
    #[default]
    Absent,
    /// The session has not answered the `ConnectionInfo` with this command id.
    Pending(u32),
    Accepted,
}

#[derive(Debug, Default)]
pub(super) struct Login(watch::Sender<State>);

impl Login {
    pub(super) fn note_command(&self, frame: &Frame) {
        if frame.code == schema::CONNECTION_INFO
            && let Some(id) = number_at(&frame.bytes, COMMAND_ID_AT)
        {
            self.update(|_| State::Pending(id));
        }
    }

    /// `output` starts with a frame, and may end within one. It may repeat frames of earlier calls.
    pub(super) fn note_output(&self, mut output: &[u8]) {
        self.update(|mut state| {
            while let Some((size, rest @ [code, ..])) = output.split_first_chunk() {
                let answered = number_at(output, CORRELATION_ID_AT).map(State::Pending);
                match *code {
                    // The session sends these two only to a client that has logged in.
                    schema::RESPONSE | schema::CONNECTION_CONTROL => return State::Accepted,
                    schema::EXCEPTION_RESPONSE if answered != Some(state) => {}
                    schema::EXCEPTION_RESPONSE | schema::CONNECTION_ERROR => state = State::Absent,
                    _ => {}
                }
                let size = u32::from_be_bytes(*size) as usize;
                output = rest.get(size..).unwrap_or_default();
            }
            state
        });
    }

    fn update(&self, next: impl FnOnce(State) -> State) {
        self.0.send_if_modified(|state| {
            let before = *state;
            if before != State::Accepted {
                *state = next(before);
            }
            *state != before
        });
    }

    pub(super) fn is_accepted(&self) -> bool {
        *self.0.borrow() == State::Accepted
    }

    /// Waits until a login has been accepted.
    pub(super) async fn accepted(&self) {
        let mut states = self.0.subscribe();
        drop(states.wait_for(|state| *state == State::Accepted).await);
    }

    /// Waits for the result of a login in progress, and returns whether the client is logged in.
    pub(super) async fn outcome(&self) -> bool {
        let mut states = self.0.subscribe();
        let decided = states.wait_for(|state| !matches!(state, State::Pending(_)));
        decided.await.is_ok_and(|state| *state == State::Accepted)
    }
}

fn number_at(frame: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*frame.get(at..)?.first_chunk()?))
}
