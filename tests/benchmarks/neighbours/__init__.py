"""One quiet application beside one bad neighbour at a time."""
