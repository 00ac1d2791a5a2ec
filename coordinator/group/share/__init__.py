"""The members, epochs and assignments of share groups.

A partition is assigned once its stored state exists. The group first commits which states are to be made or
deleted, so a new coordinator goes on with that work.
"""
