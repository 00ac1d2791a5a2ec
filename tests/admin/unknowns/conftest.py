from tests.admin.cluster.conftest import own
from tests.admin.mirror_views.conftest import sites
from tests.admin.queues.conftest import queue
from tests.bucket.admin.conftest import bare, folder, site

__all__ = ["bare", "folder", "own", "queue", "site", "sites"]
