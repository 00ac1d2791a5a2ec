"""The soak: churns short-lived things for a long time, and judges whether anything grows with age.

`run` soaks real processes, and `simulated` a cluster in virtual time.
"""
