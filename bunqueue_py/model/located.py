"""Lets a `FlowNode` remember where its `Queue` keeps its jobs. The node cannot have a field for
that, because all its fields are part of the protocol of a shared file."""


class QueueName(str):
    """The name of a `Queue`, until the node is added."""

    location: object
