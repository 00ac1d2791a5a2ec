"""Performance measurements. The test suite does not run them."""
