"""Compiles Java programs and runs JUnit suites."""
