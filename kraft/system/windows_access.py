"""Keeps a file private on Windows, where a file's mode keeps no secret."""

import sys

assert sys.platform == "win32"

import errno
import msvcrt

import pywintypes
import win32api
import win32file
import win32security


def make_private(descriptor: int) -> None:
    """Let only this user, the administrators and the system use an open file. Raises OSError."""
    try:
        token = win32security.OpenProcessToken(win32api.GetCurrentProcess(), win32security.TOKEN_QUERY)
        user, _ = win32security.GetTokenInformation(token, win32security.TokenUser)
        allowed = (win32security.ConvertSidToStringSid(user), "BA", "SY")
        entries = "".join(f"(A;;FA;;;{account})" for account in allowed)
        security = win32security.ConvertStringSecurityDescriptorToSecurityDescriptor(
            f"D:P{entries}", win32security.SDDL_REVISION_1
        )
        path = win32file.GetFinalPathNameByHandle(msvcrt.get_osfhandle(descriptor), 0)
        win32security.SetFileSecurity(path, win32security.DACL_SECURITY_INFORMATION, security)
    except pywintypes.error as error:
        raise OSError(errno.EACCES, error.strerror) from error
