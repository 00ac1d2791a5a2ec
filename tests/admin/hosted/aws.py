"""Dummy credentials for AWS's libraries: in a file, and from a stand-in for STS and EKS Pod Identity."""

import re
import time

from aiohttp import web


def write_key(path, key, profile="default"):
    new = path.with_suffix(".new")
    new.write_text(f"[{profile}]\naws_access_key_id={key}\naws_secret_access_key=dummy\n")
    new.replace(path)


class CredentialServices:
    """The id of a role's key is "ROLE:SESSION". The next `failures` requests of Pod Identity fail."""

    def __init__(self):
        self.pod_key = "pod:first"
        self.failures = 0
        self.refused_actions = set()
        self.requests = []
        """The forms that STS has got, with the `Key` and the `Region` of their signatures."""

    async def handle(self, request):
        expiry = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600))
        if request.method == "GET":
            if self.failures:
                self.failures -= 1
                return web.Response(status=500)
            keys = {"AccessKeyId": self.pod_key, "SecretAccessKey": "dummy", "Token": "dummy"}
            return web.json_response(keys | {"Expiration": expiry})
        signed = re.search(
            r"Credential=(?P<Key>.*?)/\d+/(?P<Region>.*?)/", request.headers.get("Authorization", "")
        )
        form = dict(await request.post()) | (signed.groupdict() if signed else {})
        self.requests.append(form)
        if (action := form["Action"]) in self.refused_actions:
            error = _xml(Error=_xml(Code="AccessDenied", Message="not authorized"))
            return web.Response(status=403, text=_xml(ErrorResponse=error))
        if action == "GetCallerIdentity":
            result = _xml(Arn=f"arn:of:{form['Key']}", Account="111111111111", UserId="ID")
        else:
            key = f"{form['RoleArn'].rpartition('/')[2]}:{form['RoleSessionName']}"
            keys = _xml(AccessKeyId=key, SecretAccessKey="dummy", SessionToken="dummy", Expiration=expiry)
            result = _xml(Credentials=keys)
        return web.Response(text=_xml(**{f"{action}Response": _xml(**{f"{action}Result": result})}))


def _xml(**elements):
    return "".join(f"<{name}>{content}</{name}>" for name, content in elements.items())
