"""Turns values into lines of a fixed width. Knows neither a cluster nor the keyboard."""
