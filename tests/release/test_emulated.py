"""What needs another CPU or a kernel of its own."""

from tests.release.emulator import AMD64, ARM64, boot


def test_mixed_ring_on_aarch64():
    console = boot(ARM64, "tests.release.programs.aarch64")
    assert "exit status 0\n" in console, console


def test_watchdog_resets_the_machine_only_after_a_crash():
    console = boot(AMD64, "tests.release.programs.watchdog")
    lines = [line for line in console.splitlines() if not line.startswith("[")]  # Without the kernel's.
    assert lines[-3:] == ["survived while fed", "disarmed by a clean shutdown", "killed"], console
