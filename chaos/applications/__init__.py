"""Histories of an application's own code with a whole cluster: the engine of `kraft.testing.simulated`."""
