"""The data that the engine keeps outside its shards: results, dependencies, schedulers and
outboxes. These classes call nothing in the layers above them."""
