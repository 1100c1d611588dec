"""Starts ReplicaMQ brokers and clusters."""
