"""The seeds that have exposed a bug. Add each failure of `kraft chaos search` here, together with its fix.

A later change of the timing may give a seed another history, so the fix also needs a test of its own.
"""

import pytest

from chaos.simulation.layers import run_seeds

pytestmark = [pytest.mark.cluster, pytest.mark.simulation]

FOUND = [
    ("bucket", 1202),  # a former coordinator went on reporting that its repacking had failed
    ("bucket", 1424),  # the same
    ("bucket", 613197844),  # followers took the leadership from each other, to mend a range without records
    ("bucket", 132210907),  # the story awaited its first whole point while a broker could never upload
    ("bucket", 3097439018),  # the check took the range that a repair had copied for a compacted one
    ("bucket", 1847887633),  # the check counted the wait for deletion from before a late put
    (
        "bucket",
        4095644681,
    ),  # a restored topic needed a lost object, after its source was mended
    ("bucket", 1609307213),  # the check left no time for the scans themselves, only for their interval
    ("bucket", 1609307499),  # a leader that had copied a clean log never renewed the bucket's older copy
    ("bucket", 1917819298),  # expiry deleted an old object of a revival that was stored and never committed
    ("bucket", 1917820834),  # the check took a paused leader's log for the newest, after its successor's
    ("bucket", 1803121326),  # the check took one empty response for a spin, after an error that had passed
    ("bucket", 1803123726),  # the check counted from the fault's end, while a request still hung in it
    ("bucket", 1803127568),  # the check gave a renewal eight rounds, whatever the size of its log
    ("mirrors", 861175967),  # the check took a commit from before a failback's truncation for a moved group
    ("mirrors", 861176478),  # an elected replica brought back copies from beyond the promotion's end
    ("bucket", 861176223),  # the check gave the upkeep 3 s, and each of its jobs read index pages for longer
    ("registry", 861177439),  # the check took a torn batch for the committed one, where the log diverged
    ("windows", 861177309),  # a simulated member did not ask for its assignment again after a lost response
    ("bucket", 861177053),  # a finding ended with one partition's repair, and another needed the same object
    ("mirrors", 1342059859),  # the check let a copied offset rise only to the source's log start
    ("bucket", 1342060467),  # the check wanted retention.bytes to delete a part of a large local segment
    ("replication", 3671137469),  # the simulation delivered late metadata to a broker whose feed had stopped
    ("quorum", 3710842796),  # a voter was killed between its seat and its first mark, and its journal rotted
    ("cluster", 136),  # the check demanded erased records, in a batch that the log start offset divides
    ("mirrors", 44),  # the same, in a copy of such a batch
    ("cluster", 134),  # a follower kept an uncommitted batch just below its leader's log start
    ("cluster", 427),  # a repair gave the placeholder of deleted records the epoch 0
    ("cluster", 214),  # of two replicas that were never in sync, only the first was awaited
    ("windows", 129),  # a request that had timed out set a throttle again, after the operator had removed it
    ("windows", 174),  # a deposed controller replied that a topic did not exist
    ("mirrors", 2086849666),  # a promotion went ahead while a new coordinator did not know its role
    ("mirrors", 1931274355),  # a full disk ended an append, and the copy then named an earlier batch's epoch
    ("mirrors", 959673792),  # a copy skipped a marker, and the source's start then went back
    ("mirrors", 2998859957),  # a copy put off a skip, and its fetch session never named the partition again
    ("cluster", 3227652840),  # the timer of an earlier fault healed a part of the trial's disconnect
    ("cluster", 2998859573),  # asyncio.shield reported the failure of a command whose sender had left
    ("cluster", 1847887344),  # the check refused a follower's high watermark at its leader's log start
    ("damage", 3227653673),  # a missing transaction index went unnoticed beside a shortened checksum
    ("damage", 613198196),  # a voter was removed, although another had come back without its log
    ("damage", 731074382),  # recovery guessed the start of an unsynced epoch within corrupt bytes
    ("damage", 1909214882),  # the check took a corrupt batch that recovery wrote again for an appended one
    ("damage", 132211232),  # nobody asked for the unclean election that an empty, moving partition needed
    ("damage", 959673730),  # the check took deleted records for an intact copy
    ("disks", 1721813743),  # the check gave three rolls on a slow disk the time of one record
    ("operations", 3074669547),  # slow brokers were fenced while they opened a large topic's logs
    ("operations", 4185925511),  # each move of the autopilot reconfigured all replicas of its topic
    ("quorum", 1909215223),  # the timer of an earlier crash started a node in the middle of a mistake
    ("quorum", 922453368),  # later rejections undid the first, so no follower's diverged log was replaced
    ("replication", 3227653290),  # a truncation ended before a corrupt batch, in an electable follower
    ("replication", 3227654727),  # the check took a corrupt batch of a diverged log for a committed one
    ("replication", 2255800168),  # the check put a committed batch into the middle of a diverged log
    ("replication", 4131966332),  # the check missed the commits of a leader with a corrupt uncommitted batch
    ("soak", 61203213),  # the share coordinator remembered the keys of deleted queues
    ("soak", 1427047301),  # both ends of a stream kept an old fetch, with all its partitions
    ("soak", 846579681),  # caches and the broker's start kept outdated metadata images
    ("windows", 3079348027),  # a sync spun while an earlier sync of its log awaited a write-back
]


@pytest.mark.parametrize(("layer", "seed"), FOUND)
def test_a_seed_that_has_exposed_a_bug_passes(layer, seed):
    (outcome,) = run_seeds(layer, seed, 1, jobs=1)
    assert outcome.problem is None
