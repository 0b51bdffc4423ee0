"""A call that acts on the process or the host is simulated, or raises SimulationError."""

import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from corosyncsim.applications import clocks, identity, system_calls

HANDLED = {*system_calls.REPLACEMENTS, *clocks.REPLACEMENTS, *identity.REPLACEMENTS}
LEFT_REAL = {
    "only computes": {
        "os": """WCOREDUMP WEXITSTATUS WIFCONTINUED WIFEXITED WIFSIGNALED WIFSTOPPED WSTOPSIG WTERMSIG fsdecode fsencode fspath
            major makedev minor strerror waitstatus_to_exitcode _check_methods _exists _fspath _get_exports_list""",
        "signal": "strsignal valid_signals _enum_to_int _int_to_enum",
        "sys": "audit call_tracing getsizeof intern",
    },
    "only reads": {
        "os": """confstr cpu_count ctermid device_encoding get_exec_path get_terminal_size getcwd getcwdb getegid getenv getenvb
            geteuid getgid getgrouplist getgroups getloadavg getlogin getpgid getpgrp getpid getppid getpriority getresgid
            getresuid getsid getuid process_cpu_count sched_get_priority_max sched_get_priority_min sched_getaffinity
            sched_getparam sched_getscheduler sched_rr_get_interval sysconf tcgetpgrp timerfd_gettime timerfd_gettime_ns
            _create_environ _create_environ_mapping _createenviron""",
        "signal": "sigpending",
        "sys": """exc_info exception get_asyncgen_hooks get_coroutine_origin_tracking_depth get_int_max_str_digits
            get_lazy_imports get_lazy_imports_filter getallocatedblocks getdefaultencoding getdlopenflags
            getfilesystemencodeerrors getfilesystemencoding getprofile getrecursionlimit getrefcount getswitchinterval gettrace
            getunicodeinternedsize is_finalizing is_remote_debug_enabled is_stack_trampoline_active _current_exceptions
            _current_frames _get_cpu_count_config _getframe _getframemodulename _getquickenedcount _is_gil_enabled _is_immortal
            _is_interned""",
        "resource": "getpagesize getrlimit",
        "faulthandler": "is_enabled",
    },
    "uses files, which are real": {
        "os": """access chmod chown copy_file_range eventfd eventfd_read eventfd_write fchmod fchown fdatasync fpathconf
            fstat fstatvfs fsync ftruncate fwalk get_blocking get_inheritable getxattr grantpt isatty lchmod lchown link listdir
            listxattr lseek lstat makedirs memfd_create mkdir mkfifo mknod openpty pathconf pipe pipe2 posix_fadvise
            posix_fallocate posix_openpt pread preadv ptsname pwrite pwritev read readinto readlink readv remove removedirs
            removexattr rename renames replace rmdir scandir sendfile setxattr splice stat statvfs statx symlink sync truncate
            ttyname unlink unlockpt utime walk write writev _fwalk _walk""",
        "sys": """displayhook excepthook unraisablehook __displayhook__ __excepthook__ __unraisablehook__ _debugmallocstats
            _dump_tracelets""",
        "faulthandler": "dump_c_stack dump_traceback",
    },
    "calls a function that is handled": {
        "os": """execl execle execlp execlpe execvp execvpe fdopen popen spawnl spawnle spawnlp spawnlpe spawnv spawnve spawnvp
            spawnvpe _execvpe _spawnvef""",
    },
    "raises an exception": {"signal": "default_int_handler", "sys": "exit"},
    "has no lasting effect": {
        "os": "reload_environ sched_yield",
        "sys": "set_asyncgen_hooks _clear_internal_caches _clear_type_cache",  # The loop sets the hooks for each turn.
    },
    "serves a person at the terminal": {"sys": "breakpointhook __breakpointhook__ __interactivehook__"},
}


@pytest.mark.parametrize("name", ["os", "signal", "sys", "resource", "atexit", "faulthandler"])
def test_every_function_is_handled_or_known_to_be_harmless(name):
    functions = {key for key, value in vars(import_module(name)).items() if callable(value) and not isinstance(value, type)}
    handled = {each.partition(".")[2] for each in HANDLED if each.lstrip("_").startswith(f"{name}.")}
    left_real = {function for modules in LEFT_REAL.values() for function in modules.get(name, "").split()}
    assert functions - handled - left_real == set()
    assert handled & left_real == set()


@pytest.mark.extensive
def test_nothing_escapes_into_a_child_pytest():
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "--tb=short", Path(__file__).with_name("escapes.py")]
    child = subprocess.run(command, capture_output=True, text=True, check=False, start_new_session=True, stdin=subprocess.DEVNULL)
    assert (child.returncode, bool(re.search(r"^\d+ passed in", child.stdout, re.MULTILINE))) == (0, True), child.stdout
