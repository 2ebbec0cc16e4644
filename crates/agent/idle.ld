/*
 * Puts the code that an idle agent runs side by side. Linux maps 64 KiB around each page that runs,
 * so scattered functions keep megabytes resident. A pattern that no longer matches costs only memory.
 * `perf record -e page-faults -c 1` shows what is mapped again after `os::unmap_startup_code`.
 */
SECTIONS {
    .text.idle : {
        *(.text.*__rust_*alloc* .text.*RawVecInner* .text.*4core3fmt5write* .text.*4libm*ceil*)
        *(.text.*3std*4time* .text.*3std*5Mutex* .text.*3std*5Error4kind* .text.*3mio*)
        *(.text.*5tokio7runtime2io* .text.*5tokio7runtime4time* .text.*5tokio7runtime9scheduler*)
        *(.text.*5tokio4sync* .text.*tokio..sync* .text.*5tokio4time* .text.*tokio..time*)
        *(.text.*5tokio4task* .text.*5tokio7runtime4task5waker* .text.*5tokio*3raw8schedule*)
        *(.text.*hyper*common* .text.*hyper*h1*io* .text.*hyper*h1*encode* .text.*http_body*poll_frame*)
        *(.text.*7tidings6driver* .text.*7tidings4http4feed*)
        *(.text.*tidings_proto*Outbox* .text.*tidings_proto*5Table* .text.*tidings_proto9detection*)
        *(.text.*tidings_proto4base4hash* .text.*tidings_proto4base3rng* .text.*tidings_proto4wire*)
        *(.text.*tidings_proto4node4Node* .text.*tidings_proto4node7packets* .text.*tidings_proto4node6probes*)
        *(.text.*tidings_proto5tuner* .text.*tidings_proto4node6gossip* .text.*tidings_proto4node4swim*)
    }
} INSERT BEFORE .text;
