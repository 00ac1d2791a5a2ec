"""Tests in virtual time, with a simulated cluster."""
