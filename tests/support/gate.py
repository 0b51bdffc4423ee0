"""The tests of tests/release that the release gate runs, besides the campaigns. The others run on demand.

Each comment names what its tests catch. To add a test, name a kind of fault that it has caught and the others have not,
and keep the gate within two hours. The longest files come first, so that the workers finish together.
"""

GATE = (
    # Faults in the maintainer scripts and the hardened unit.
    "test_debian.py::test_lintian_has_no_error_or_warning[bookworm]",
    "test_debian.py::test_a_release_sorts_above_any_build_of_its_candidates[bookworm]",
    "test_debian.py::test_daemon_and_libraries_are_compiled[bookworm]",
    "test_debian.py::test_everything_works_under_the_hardened_unit[bookworm]",
    "test_debian.py::test_the_portable_tool_accepts_an_encrypted_cluster_on_a_host_without_our_libraries[bookworm]",
    "test_debian.py::test_an_upgrade_leaves_the_running_daemon_alone_and_a_restart_takes_the_new_one[bookworm]",
    "test_debian.py::test_removal_brings_corosync_back[bookworm]",
    "test_debian.py::test_a_purge_leaves_the_cluster_s_configuration_and_nothing_else[bookworm]",
    "test_debian.py::test_upgrade_and_rollback_keep_the_daemon_its_configuration_and_its_state[bookworm]",
    "test_debian.py::test_compiled_modules_never_outlive_their_sources[bookworm]",
    # A migration, upgrade or rollback under PostgreSQL that misreads Pacemaker, or moves a primary twice.
    "test_database.py::test_each_pass_keeps_every_write_and_moves_the_primary_at_most_once[bookworm-moving]",
    # Commands and timeouts that get a healthy host reset, and an order of notifications that can panic it.
    "test_commands.py::TestThreeWithSbd::test_doctor_objects_only_to_the_clock",
    "test_commands.py::TestThreeWithSbd::test_restart",
    "test_owners.py::TestThreeWithSbd::test_the_loser_is_off_before_the_others_take_over[partition]",
    "test_owners.py::TestThreeWithSbd::test_the_loser_is_off_before_the_others_take_over[crash]",
    # Beside Debian's corosync or the oldest release: a member that starts on the example, or an upgrade that stops the stack.
    "test_coexistence.py::test_no_order_starts_a_member_on_the_example[bookworm-purge-theirs both-",
    "test_coexistence.py::test_a_running_corosync_survives_our_installation_a_reload_and_our_removal[bookworm]",
    "test_coexistence.py::test_the_commands_of_both_releases_change_a_cluster_that_is_half_upgraded[bookworm]",
    # Prerequisites that the README omits.
    "test_install.py::test_readme_commands_give_a_compiled_cluster_that_starts_at_boot",
    "test_readme.py::test_the_first_commands_work_without_root[3.11-",
    # A running daemon that breaks when its modules are replaced.
    "test_upgrade.py",
    # Code that behaves differently under mypyc.
    "test_compiled.py",
)
"""Prefixes of test ids."""
