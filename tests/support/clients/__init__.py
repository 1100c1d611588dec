"""Clients for each protocol and for the console."""
