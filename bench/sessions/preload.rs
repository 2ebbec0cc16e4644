//! A library for `LD_PRELOAD` that counts a server's flushes, and delays its reads and flushes.
//!
//! `BENCH_DISK` names a file with the numbers of [`Shared`], which `metered.py` maps too.

#![crate_type = "cdylib"]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{env, mem, ptr, thread};

#[repr(C)]
struct Shared {
    read_delay_ms: AtomicU64,
    flush_delay_ms: AtomicU64,
    flushes: AtomicU64,
}

/// Defines a function of the C library, which calls `$before` and then the real one.
macro_rules! wrap {
    ($before:ident, $name:ident($($argument:ident: $kind:ty),*) -> $result:ty) => {
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $kind),*) -> $result {
            // SAFETY: the real function has this signature.
            static REAL: LazyLock<unsafe extern "C" fn($($kind),*) -> $result> =
                LazyLock::new(|| unsafe { mem::transmute(real(concat!(stringify!($name), "\0"))) });

            $before();
            // SAFETY: the caller has meant these arguments for the real function.
            unsafe { REAL($($argument),*) }
        }
    };
}

wrap!(before_read, pread(file: c_int, buffer: *mut c_void, bytes: usize, offset: i64) -> isize);
wrap!(before_read, pread64(file: c_int, buffer: *mut c_void, bytes: usize, offset: i64) -> isize);
wrap!(before_flush, fsync(file: c_int) -> c_int);
wrap!(before_flush, fdatasync(file: c_int) -> c_int);

fn before_read() {
    thread::sleep(Duration::from_millis(SHARED.read_delay_ms.load(Relaxed)));
}

fn before_flush() {
    SHARED.flushes.fetch_add(1, Relaxed);
    thread::sleep(Duration::from_millis(SHARED.flush_delay_ms.load(Relaxed)));
}

fn real(name: &str) -> *mut c_void {
    let name = CStr::from_bytes_with_nul(name.as_bytes()).expect("a name that ends with a zero");
    // SAFETY: the name is a C string.
    let function = unsafe { dlsym(RTLD_NEXT, name.as_ptr()) };
    assert!(!function.is_null(), "the C library has no {name:?}");
    function
}

static SHARED: LazyLock<&Shared> = LazyLock::new(|| {
    let path = env::var_os("BENCH_DISK").expect("the variable BENCH_DISK");
    let file = File::options().read(true).write(true).open(path).expect("the file of BENCH_DISK");

    // SAFETY: the mapping is aligned and never removed, and any bytes are valid numbers.
    unsafe {
        let bytes = size_of::<Shared>();
        let start = mmap(ptr::null_mut(), bytes, PROT_READ_WRITE, MAP_SHARED, file.as_raw_fd(), 0);
        assert!(start as isize != -1, "the file of BENCH_DISK cannot be mapped");
        &*start.cast()
    }
});

const RTLD_NEXT: *mut c_void = -1_isize as *mut c_void;
const PROT_READ_WRITE: c_int = 3;
const MAP_SHARED: c_int = 1;

unsafe extern "C" {
    fn dlsym(library: *mut c_void, name: *const c_char) -> *mut c_void;
    fn mmap(
        at: *mut u8,
        bytes: usize,
        rights: c_int,
        flags: c_int,
        file: c_int,
        offset: i64,
    ) -> *mut u8;
}
