"""The two ways in which a trial ends without a judgement of the program."""


class UnfitProgramError(Exception):
    """The program cannot be tested as it is. The message is one line, with the remedy."""


class InconclusiveError(Exception):
    """The runs show too little for a verdict. `reason` is a clause, and `remedy` has whole sentences."""

    def __init__(self, reason: str, remedy: str) -> None:
        super().__init__(reason, remedy)
        self.reason = reason
        self.remedy = remedy
