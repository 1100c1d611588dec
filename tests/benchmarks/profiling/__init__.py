"""The parts of `make instructions` and of the training run of `make pgo`."""
