import pytest

from tests.bucket.clusters import bucket_cluster


@pytest.fixture
async def backed_up(tmp_path):
    """One node with a bucket. The test needs the marker `cluster`."""
    async with bucket_cluster(tmp_path) as cluster:
        yield cluster
