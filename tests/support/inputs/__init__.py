"""Test data, examples from the manual, and the settings of random tests."""
