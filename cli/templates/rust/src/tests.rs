use oprc::Class as _;

use crate::MyClass;

/// A unit test has its own objects, in memory.
#[test]
fn failed_call_changes_nothing() {
    let object = MyClass::at("alice");
    assert_eq!(object.increment(2), Ok(2));
    assert!(object.increment(u64::MAX).is_err());
    assert_eq!(object.value(), 2);
}

/// This test builds the component, and runs it on a real server.
#[test]
fn count_is_kept_when_the_server_restarts() {
    let server = oprc::testing::TestServer::shared();
    let object = server.at::<MyClass>(oprc::testing::unique_id());
    assert_eq!(object.increment(5), Ok(5));
    server.restart();
    assert_eq!(object.value(), 5);
}
