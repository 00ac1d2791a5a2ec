"""The replay of dead letters, which the SDK, the commands and the console share."""
