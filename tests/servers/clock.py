"""A wall clock for servers that a test can step. It needs Debian's libfaketime."""

from pathlib import Path


class SteppingClock:
    """It keeps its offset in a file in `directory`."""

    def __init__(self, directory: Path) -> None:
        self.file = directory / "offset"

    def set(self, offset_seconds: int) -> None:
        """Steps the clock to this offset from the true time."""
        staged = self.file.with_name("next")
        staged.write_text(f"{offset_seconds:+}")
        staged.replace(self.file)

    def environment(self) -> dict[str, str]:
        """The variables that put a process on this clock."""
        libraries = list(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        assert libraries, "libfaketime is not installed"
        return {
            "LD_PRELOAD": str(libraries[0]),
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
