"""Faults of a master, and applications that work through them."""
