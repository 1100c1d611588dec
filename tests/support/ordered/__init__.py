"""Workers for queues with ordered groups, and the ledger that judges their order."""
