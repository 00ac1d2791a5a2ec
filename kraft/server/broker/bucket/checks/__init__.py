"""Checks that the bucket has what the catalog says, and mends what it has lost.

known_damage  the findings, which keep records on the disks, and make the backup's status a problem
scanning      reads the bucket, and returns findings
scrubber      decides when the bucket is scanned
mender        records the findings in the metadata, has the records uploaded again, and ends mended findings
kept_checks   looks for damage in the kept points, which no upload can mend
"""
