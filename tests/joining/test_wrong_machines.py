"""Real nodes on machines that were reverted, cloned, or given other addresses."""

import asyncio
import contextlib
import shutil
from pathlib import Path

import pytest

from kraft.launch.children import StartError, concurrently
from kraft.process.complaints import complaints_in
from kraft.server.joining.membership import read_membership
from tests.joining.nodes import Machine, kraft, machines
from tests.joining.test_joining_nodes import TIMEOUT, own_home, plain, records, voters_are, write_record
from tests.waiting import until

pytestmark = pytest.mark.cluster
__all__ = ["own_home"]


async def stops_for_good(machine: Machine, *flags: object) -> str:
    """The line of a node that ends, perhaps after it has begun to serve, and then refuses to start."""
    with contextlib.suppress(StartError):
        await machine.start(*flags)

    await until(lambda: machine.process is not None and not machine.process.running)
    line = machine.complaint()
    with pytest.raises(StartError):
        await machine.start(*flags)
    assert complaints_in(machine.log())[-2:] == [line, line]
    return line


@pytest.mark.parametrize("is_voter", [True, pytest.param(False, marks=pytest.mark.long)])
async def test_a_reverted_first_node_stops_and_joins_anew(tmp_path: Path, is_voter: bool) -> None:
    async with machines(tmp_path, "abc") as (a, b, c):
        await a.start("--init")
        await a.stop()
        image = shutil.copytree(a.data, tmp_path / "image")
        await a.start("--init")
        await concurrently([each.start("--join", a.token_file) for each in (b, c)])
        await voters_are(3, *plain(b))
        await b.token_lists(3)
        await write_record(*plain(b))
        await a.kill()
        if not is_voter:  # after a restart, the others have not heard of this learner
            await kraft("quorum", "remove", 1, "--yes", TIMEOUT, *plain(b))
            await concurrently([each.kill() for each in (b, c)])
            await concurrently([each.start() for each in (b, c)])
        shutil.rmtree(a.data)
        shutil.copytree(image, a.data)

        line = await stops_for_good(a, "--init")
        assert "has run from an earlier image" in line
        assert f"Move {a.data} away, and start the node with --join" in line
        a.data.rename(tmp_path / "away")
        assert await a.start("--join", b.token_file) == 1
        if not is_voter:  # all three have crashed, so the partition may wait for the directory that is gone
            await kraft("elect", "--unclean", "--execute", "--yes", TIMEOUT, *plain(a))
        assert "first order" in await records(*plain(a))
        assert all(each.process.running for each in (b, c))


@pytest.mark.parametrize("is_before_the_join", [True, pytest.param(False, marks=pytest.mark.long)])
async def test_a_restarted_learner_tells_a_first_image_from_a_backup(
    tmp_path: Path, is_before_the_join: bool
) -> None:
    async with machines(tmp_path, "ab") as (a, b):

        async def copy_first_node() -> None:
            await a.stop()
            shutil.copytree(a.data, tmp_path / "image")
            await a.start("--init")

        async def is_anchored() -> bool:
            return read_membership(str(b.data)).anchor is not None

        await a.start("--init")
        if is_before_the_join:
            await copy_first_node()
        await b.start("--join", a.token_file)
        await until(is_anchored)
        if not is_before_the_join:
            await copy_first_node()
        await write_record(*plain(b))
        await concurrently([each.kill() for each in (a, b)])
        shutil.rmtree(a.data)
        shutil.copytree(tmp_path / "image", a.data)

        learner = asyncio.create_task(b.start())
        try:
            if is_before_the_join:
                assert "run `kraft-node recover` on controller 2" in await stops_for_good(a, "--init")
                assert not list(b.data.glob("*-stray"))
            else:
                assert (await a.start("--init"), await learner) == (1, 2)
        finally:
            learner.cancel()
            await asyncio.wait([learner])


async def test_a_clone_stops_unless_the_operator_prefers_it(tmp_path: Path) -> None:
    async with machines(tmp_path, "ax") as (a, clone):
        await a.start("--init")
        await write_record(*plain(a))
        await a.stop()
        shutil.copytree(a.data, clone.data)
        await a.start("--init")
        line = await stops_for_good(clone, "--init")
        assert f"node 1 runs at {a.node_listener}" in line
        assert f"stop that node, and remove {clone.data}/barred" in line
        await a.stop()
        assert await clone.refusal("--init") == line
        (clone.data / "barred").unlink()
        assert await clone.start("--init") == 1
        assert "first order" in await records(*plain(clone))


@pytest.mark.long
async def test_all_nodes_get_new_addresses(tmp_path: Path) -> None:
    async with machines(tmp_path, "abcxyz") as (a, b, c, *moved):
        await a.start("--init")
        await concurrently([each.start("--join", a.token_file) for each in (b, c)])
        await voters_are(3, *plain(b))
        await write_record(*plain(b))
        await concurrently([each.kill() for each in (a, b, c)])
        for old, new in zip((a, b, c), moved, strict=True):
            old.data.rename(new.data)
        servers = ",".join(each.node_listener for each in moved)
        remedy = "--set", f"controller.quorum.bootstrap.servers={servers}"
        assert sorted(await concurrently([each.start(*remedy) for each in moved])) == [1, 2, 3]
        assert "first order" in await records(*plain(moved[0]))
