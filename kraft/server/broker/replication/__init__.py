"""The shell around `replication`: applies roles, fetches from leaders, serves followers, and updates ISRs."""
