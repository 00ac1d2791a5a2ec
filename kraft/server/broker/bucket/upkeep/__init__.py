"""The backup coordinator's work between rounds. `upkeep` runs the jobs.

expiry     deletes old restore points, and the objects that only those points need
repacking  moves needed records out of objects that also contain removed records
keeping    keeps restore points by name and by schedule
origins    copies the objects of restored tiered topics
"""
