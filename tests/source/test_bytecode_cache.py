"""The tests' bytecode cache lasts between runs, is private, and does not keep growing."""

import os

import pytest

from tests.support.bytecode_cache import cache_folder, remove_orphans

pytestmark = pytest.mark.posix


def test_the_next_run_gets_the_same_folder(tmp_path):
    assert cache_folder(tmp_path) == cache_folder(tmp_path)


def test_a_folder_that_others_can_write_to_is_not_used(tmp_path):
    folder = cache_folder(tmp_path)
    folder.chmod(0o770)
    assert cache_folder(tmp_path) != folder


def test_a_link_is_not_used(tmp_path):
    folder = cache_folder(tmp_path)
    folder.symlink_to(folder.rename(tmp_path / "elsewhere"))
    assert not cache_folder(tmp_path).samefile(folder)


def test_a_folder_of_another_user_is_not_used(tmp_path, monkeypatch):
    other_user = os.geteuid() + 1
    monkeypatch.setattr(os, "geteuid", lambda: other_user)
    assert cache_folder(tmp_path) != cache_folder(tmp_path)


def test_only_the_bytecode_of_deleted_folders_is_removed(tmp_path):
    for name in ("cache/app/kept", "cache/app/deleted/inner", "sources/app/kept"):
        (tmp_path / name).mkdir(parents=True)
    remove_orphans(tmp_path / "cache", tmp_path / "sources")
    assert os.listdir(tmp_path / "cache/app") == ["kept"]
