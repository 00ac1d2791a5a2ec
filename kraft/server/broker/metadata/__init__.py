"""The metadata that a broker follows, caches and shows to its clients."""
