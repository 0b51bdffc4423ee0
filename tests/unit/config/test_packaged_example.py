"""A distribution's unedited example is no configuration, but anything else is."""

import hashlib
import os

import pytest

from corosyncd.config import packaged_example, source
from corosyncd.config.load import load
from tests.support.config_files import MINIMAL
from tests.support.packaged_example import EXAMPLE, record_in_dpkg
from tests.unit.config.files import host


@pytest.fixture
def conf(defaults, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    defaults[0].write_text(MINIMAL)
    defaults[1].write_text(EXAMPLE)
    return defaults[1]


def test_example_beside_yaml_is_ignored_with_a_warning(conf, tmp_path):
    record_in_dpkg(conf, tmp_path)
    loaded = load(host=host(tmp_path), strict=True)
    assert (loaded.errors, loaded.settings["file"]) == ([], str(conf.with_suffix(".yaml")))
    assert [each.file for each in loaded.warnings if "unedited example" in each.message] == [str(conf)]
    assert source.choose()[1] == ""


def test_known_example_needs_no_dpkg(conf, monkeypatch):
    assert source.choose()[1] == str(conf)
    monkeypatch.setattr(packaged_example, "KNOWN_DIGESTS", {hashlib.md5(EXAMPLE.encode()).hexdigest()})
    assert source.choose()[1] == ""


def test_edited_example_is_a_configuration(conf, tmp_path):
    record_in_dpkg(conf, tmp_path)
    conf.write_text(EXAMPLE.replace("debian", "web"))
    (problem,) = load(host=host(tmp_path)).errors
    assert "remove the unused file" in problem.message


def test_real_configuration_from_a_site_s_package_is_not_an_example(conf, tmp_path):
    conf.write_text(EXAMPLE.replace("127.0.0.1", "192.0.2.1"))
    record_in_dpkg(conf, tmp_path)
    assert source.choose()[1] == str(conf)


def test_example_alone_is_used_as_by_corosync(conf, tmp_path):
    record_in_dpkg(conf, tmp_path)
    conf.with_suffix(".yaml").unlink()
    loaded = load(host=host(tmp_path))
    assert (loaded.errors, loaded.settings["file"]) == ([], str(conf))
    assert any("cluster of its own" in each.message for each in loaded.warnings)


def test_pipe_is_not_opened(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    assert not packaged_example.is_packaged_example(str(tmp_path / "pipe"))
