"""smtp_server.py MODE PORT DIRECTORY: an SMTP server on loopback that saves each message as DIRECTORY/MODE.json.

MODE is starttls, implicit or plaintext. The first two use DIRECTORY/smtp.pem and require a login.
"""

import asyncio
import email
import email.policy
import json
import os
import ssl
import sys

from aiosmtpd.smtp import SMTP, AuthResult

mode, port, directory = sys.argv[1:]
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain(f"{directory}/smtp.pem")


class Handler:
    async def handle_DATA(self, _server, _session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        with open(f"{directory}/new", "w") as file:
            json.dump({"to": envelope.rcpt_tos, "headers": dict(message), "body": message.get_content()}, file)
        os.rename(f"{directory}/new", f"{directory}/{mode}.json")
        return "250 OK"


def authenticate(_server, _session, _envelope, _mechanism, login):
    return AuthResult(success=(login.login, login.password) == (b"quorate", b"secret"), handled=False)


def session():
    starttls = mode == "starttls"
    return SMTP(
        Handler(),
        hostname="localhost",
        tls_context=tls if starttls else None,
        require_starttls=starttls,
        authenticator=authenticate,
        auth_required=mode != "plaintext",
        auth_require_tls=starttls,
    )


async def main():
    loop = asyncio.get_running_loop()
    server = await loop.create_server(session, "127.0.0.1", int(port), ssl=tls if mode == "implicit" else None)
    await server.serve_forever()


asyncio.run(main())
