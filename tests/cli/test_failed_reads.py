"""A file that cannot be read says nothing of a directory's owner or state."""

import errno
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest
from msgspec.structs import replace

from cli.contexts.store import load_contexts
from cli.kafka_data import refuse_kafka_data
from cli.plain_arguments import read_arguments
from cli.restore import RestoreStart
from cli.run import gather_config, node_config, read_start
from kraft.credentials.certificate_folder import CertificateFolder
from kraft.credentials.initial_users import INITIAL_USERS
from kraft.server.broker.disks.partition_metadata import has_topic_id
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.data_directories import FormatError, check_stays_secure, claim_directories
from kraft.server.joining.errors import JoinError
from kraft.server.joining.former_data import check_may_found
from kraft.server.joining.secure_files import SecureFiles
from kraft.server.takeover.directories import kafka_folders
from kraft.system import files
from logstore.disk.storage import LocalStorage, StorageError

pytestmark = pytest.mark.linux

LOOP = os.strerror(errno.ELOOP)
PLAIN = ["--log-dirs", "data", "--node-id", "1"]
ENVIRONMENT = {"KRAFT_CLUSTER_SECRET": "s" * 16}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def plain_config():
    return gather_config(read_arguments(PLAIN), ENVIRONMENT)


def make_unreadable(name):
    """A link to itself fails each access, even of root, and not with "no such file"."""
    path = Path(name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(path.name)
    return path


def write(directory, texts):
    for name, text in texts.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def test_an_unreadable_directory_does_not_pass_for_kafkas(tmp_path):
    write(tmp_path, {"orders-0/0.log": ""})
    (tmp_path / "meta.properties").mkdir()  # exists, and every read fails
    refuse_kafka_data([str(tmp_path)])


def test_a_directory_that_kafka_has_formatted_is_refused_with_the_error_of_its_read(tmp_path):
    write(tmp_path, {"meta.properties": "#\nversion=1", "orders-0/0.log": ""})
    (tmp_path / "__cluster_metadata-0/quorum-state").mkdir(parents=True)
    with pytest.raises(FormatError, match="quorum-state: Is a directory"):
        refuse_kafka_data([str(tmp_path)])


def test_an_unreadable_bar_keeps_the_node_from_starting():
    Path("data/barred").mkdir(parents=True)
    with pytest.raises(FormatError, match="barred: Is a directory"):
        claim_directories(LocalStorage(), plain_config())
    assert not Path("data/meta.properties").exists()


@pytest.mark.parametrize("mark", ["secure", "certificates"])
def test_an_unreadable_mark_does_not_open_a_secure_directory(mark):
    make_unreadable(f"data/{mark}")
    with pytest.raises(FormatError, match=LOOP):
        check_stays_secure(plain_config())


def test_a_member_with_an_unreadable_membership_does_not_start_as_a_plain_node():
    make_unreadable("data/membership.json")
    with pytest.raises(JoinError, match=LOOP):
        node_config(read_start(read_arguments(PLAIN), ENVIRONMENT))


@pytest.mark.parametrize("has_recovered", [False, True])
def test_a_directory_with_an_unreadable_takeover_is_not_formatted(has_recovered):
    own = make_unreadable(f"data/{OWN_FOLDER}")
    config = plain_config()
    if has_recovered:
        own.unlink()
        own.mkdir()
    with pytest.raises(FormatError, match=OWN_FOLDER):
        claim_directories(LocalStorage(), config)
    assert not Path("data/meta.properties").exists()


def test_a_restore_does_not_take_an_unreadable_directory_for_an_empty_one():
    make_unreadable("data")
    start = read_start(read_arguments(PLAIN), ENVIRONMENT)
    with pytest.raises(FormatError, match=f"data: {LOOP}"):
        RestoreStart(start)


def test_no_cluster_is_founded_beside_an_unreadable_log_directory():
    config = replace(plain_config(), log_dirs=(str(make_unreadable("logs")),))
    with pytest.raises(OSError, match=LOOP):
        check_may_found(config, has_secret=True, is_secure=False)


@pytest.mark.parametrize("unreadable", ["certificates/ca.pem", INITIAL_USERS])
def test_an_unreadable_authority_or_user_is_not_replaced(unreadable):
    Path("data").mkdir()
    secure = SecureFiles("data")
    secure.found("password")
    key = secure.folder().authority_key.read_bytes()
    Path("data", unreadable).unlink()
    make_unreadable(f"data/{unreadable}")
    with pytest.raises(OSError, match=LOOP):
        secure.found("password")
    assert secure.folder().authority_key.read_bytes() == key


def test_an_unreadable_folder_of_certificates_does_not_pass_for_one_without_an_authority():
    with pytest.raises(OSError, match=LOOP):
        assert CertificateFolder(make_unreadable("certificates"), datetime.now(UTC)).has_authority


def test_a_takeover_skips_no_unreadable_log():
    make_unreadable("data/orders-0")
    with pytest.raises(OSError, match=LOOP):
        list(kafka_folders(Path("data")))


def test_unreadable_contexts_do_not_lose_their_protection(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    make_unreadable("kraft/contexts.json")
    with pytest.raises(OSError, match=LOOP):
        load_contexts()


def test_only_the_system_says_that_a_path_is_missing():
    storage = LocalStorage()
    Path("file").touch()
    for missing in ("nothing", "file/below", "long" * 100):
        assert (storage.exists(missing), files.exists(missing), files.is_folder(missing)) == (False,) * 3
    with pytest.raises(StorageError, match=LOOP):
        storage.exists(str(make_unreadable("loop")))


@pytest.mark.parametrize(
    ("name", "code", "is_foreign"),
    [
        ("lost+found", errno.EACCES, True),
        ("notes-1", errno.ENOTDIR, True),
        ("orders-0", errno.EACCES, False),
        ("orders-0.1-stray", errno.EMFILE, False),
        ("orders-0", errno.ESTALE, False),
    ],
)
def test_an_unreadable_log_is_not_a_missing_log(name, code, is_foreign, monkeypatch):
    def fail(_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "listdir", fail)
    if is_foreign:
        assert not has_topic_id(LocalStorage(), f"data/{name}")
    else:
        with pytest.raises(StorageError):
            has_topic_id(LocalStorage(), f"data/{name}")
