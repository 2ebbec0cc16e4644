//! Keeps a statically linked agent from loading the name-service modules of its host.
//!
//! Static glibc still loads the modules in `/etc/nsswitch.conf`, and some of them crash it.

/// Resolves host names only with `/etc/hosts` and DNS, and home directories with `/etc/passwd`, all
/// of which glibc has built in since 2.34. Must be called before a second thread starts. Does
/// nothing in a dynamically linked program.
pub(crate) fn use_built_in() -> Result<(), String> {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    #[allow(unsafe_code)] // no safe crate has this function
    {
        use std::ffi::{c_char, c_int};

        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
            // SAFETY: both arguments are constant C strings, and no lookup is running yet.
            if unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) } != 0 {
                let error = std::io::Error::last_os_error();
                return Err(format!("cannot choose how names are resolved: {error}"));
            }
        }
    }
    Ok(())
}
