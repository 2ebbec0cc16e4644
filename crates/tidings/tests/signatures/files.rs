//! The files that an authority writes.

use std::fs;

use crate::signatures::fixture::Fixture;

#[tokio::test(start_paused = true)]
async fn a_renewal_follows_a_symbolic_link() {
    use std::os::unix::fs::{PermissionsExt, symlink};
    let fixture = Fixture::new(1);
    let link = fixture.certificate("a");
    let target = fixture.path("elsewhere");
    fixture.issue("a", |terms| terms);
    fs::rename(&link, &target).unwrap();
    symlink(&target, &link).unwrap();
    let before = fs::read(&target).unwrap();
    fixture.issue("a", |terms| terms);
    assert!(link.is_symlink() && fs::read(&target).unwrap() != before);
    assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o600);
}
