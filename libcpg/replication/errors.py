"""The ways in which a replica or its commands can fail."""

from coroipc.errors import FailedOperation, TimedOut


class NotApplied(TimedOut):
    """The command never left this replica, so it is safe to submit it again. Reads that time out raise this too."""

    advice = "the command was not applied and can be retried"


class OutcomeUnknown(TimedOut):
    """The command was sent but not confirmed. It has been or will be applied at most once."""

    advice = "the command may or may not take effect; read the state before retrying"


class StateLost(FailedOperation):
    """So many replicas have restarted that the state may have been lost. The command was not applied."""

    advice = "at the first start, pass create=True; otherwise force_recovery() continues, but may lose confirmed commands"


class CommandFailed(FailedOperation):
    """The command was confirmed, and ``apply`` raised an exception or, in a strict service, returned a pickle.

    A dictionary that is full also raises this, and has not applied the write.
    """

    advice = "the state machine rejected the command"


class LockLost(FailedOperation):
    """A write was guarded by a lock that was not held when its turn came. The write was not applied."""

    advice = "acquire the lock again, reread the state, and write with the new token"


class Diverged(FailedOperation):
    """The replica has stopped, because its commands, or in a strict service its results, differ from the group's.

    Its directory is kept.
    """

    advice = "if the other replicas are right, move this replica's files out of its state directory, and restart it"
