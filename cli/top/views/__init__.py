"""The views of `kraft top`, by subject."""
