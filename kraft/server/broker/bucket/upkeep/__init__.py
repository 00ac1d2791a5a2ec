"""The backup coordinator's work between rounds: expires restore points, and copies objects from origins."""
