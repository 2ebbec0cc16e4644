"""Lets an unchanged agent run under Valgrind.

rustix asks prctl for the address of the vDSO, which Valgrind has unmapped, and crashes there. If
that call fails as it does before Linux 6.4, it reads /proc/self/auxv, which Valgrind corrects.
"""

import ctypes
import errno

from tests.harness import require

PR_GET_AUXV = 0x41555856
SCMP_ACT_ALLOW = 0x7FFF0000
SCMP_ACT_ERRNO = 0x00050000
SCMP_CMP_EQ = 4


class Comparison(ctypes.Structure):
    _fields_ = (
        ("argument", ctypes.c_uint),
        ("operator", ctypes.c_int),
        ("value", ctypes.c_uint64),
        ("unused", ctypes.c_uint64),
    )


def refuse_prctl_for_auxv() -> None:
    """Holds for this process, and for those that it starts."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(SCMP_ACT_ALLOW))

    prctl = library.seccomp_syscall_resolve_name(b"prctl")
    option = ctypes.byref(Comparison(0, SCMP_CMP_EQ, PR_GET_AUXV, 0))
    added = library.seccomp_rule_add_array(rules, SCMP_ACT_ERRNO | errno.EINVAL, prctl, 1, option)
    require(added == 0 and library.seccomp_load(rules) == 0, "libseccomp installs a filter")
