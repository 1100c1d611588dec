//! Each test uses its own scope, because the counters belong to the process.

use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::Command;
use std::task::Waker;
use std::thread;

use super::*;

const CHILD: &str = "PANIC_HOOK_TEST";
const SIGABRT: i32 = 6;

fn poll_once<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

fn fail() {
    panic!("on purpose");
}

#[test]
fn the_innermost_scope_catches_and_counts_a_panic() {
    let login = contain(Scope::Login, async { fail() });
    let polled = poll_once(pin!(contain(Scope::Connection, login)));
    assert_eq!(polled, Poll::Ready(Ok(Err(Panicked))));
    assert_eq!((Scope::Login.count(), Scope::Connection.count()), (1, 0));
}

#[test]
fn a_panic_in_the_destructor_of_a_cancelled_future_is_contained() {
    struct Failing;
    impl Drop for Failing {
        fn drop(&mut self) {
            fail();
        }
    }
    let failing = Failing;
    drop(contain(Scope::Sql, async move { drop(failing) }));
    assert_eq!(Scope::Sql.count(), 1);
}

#[test]
fn a_panic_that_is_resumed_from_another_thread_is_counted_once() {
    let outcome = catch(Scope::Gateway, || {
        if let Err(payload) = thread::spawn(inherit(fail)).join() {
            panic::resume_unwind(payload);
        }
    });
    assert_eq!((outcome, Scope::Gateway.count()), (Err(Panicked), 1));
}

#[test]
fn the_hook_aborts_only_outside_a_scope() {
    if std::env::var_os(CHILD).is_some() {
        abort_unless_contained();
        catch(Scope::Admin, fail).unwrap_err();
        catch(Scope::Admin, || drop(thread::spawn(inherit(fail)).join())).unwrap();
        catch(Scope::Admin, || drop(panic::catch_unwind(fail))).unwrap();
        // Like a session that waits while the node loop runs on the same thread.
        let mut session = pin!(contain(Scope::Admin, std::future::pending::<()>()));
        assert!(poll_once(session.as_mut()).is_pending());
        panic!("fatal after {} contained", Scope::Admin.count());
    }
    assert_child_aborts("the_hook_aborts", "fatal after 3 contained");
}

#[test]
fn an_uncontained_panic_aborts_inside_a_scope() {
    if std::env::var_os(CHILD).is_some() {
        abort_unless_contained();
        catch(Scope::Admin, || uncontained(|| ()).map(|()| fail())).unwrap_err();
        drop(catch(Scope::Admin, || {
            uncontained(|| panic!("in the core"))
        }));
        return;
    }
    assert_child_aborts("an_uncontained_panic", "in the core");
}

/// Runs a test in a child process.
fn assert_child_aborts(test: &str, message: &str) {
    let output = Command::new("sh")
        .args(["-c", "ulimit -c 0; exec \"$0\" --nocapture $1"])
        .arg(std::env::current_exe().unwrap())
        .arg(test)
        .env(CHILD, "1")
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains(message), "{stderr}");
    assert_eq!(output.status.signal(), Some(SIGABRT));
}
