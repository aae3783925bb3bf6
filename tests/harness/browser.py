"""A headless Chromium with one page, which is driven through the DevTools protocol on a pipe."""

import base64
import json
import shutil
import subprocess

from harness.faulty_file import skip
from harness.process import Process

# The browser can reach nothing but 127.0.0.1. Its sandbox refuses to run as root.
FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--no-first-run",
         "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--remote-debugging-pipe"]


class Browser(Process):
    def __init__(self, directory):
        if shutil.which("chromium") is None:
            skip("this machine has no chromium")
        super().__init__(["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >&2', "sh", *FLAGS,
                          f"--user-data-dir={directory}", "about:blank"],
                         stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.events, self.session, self.unread = [], {}, b""
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        for domain in ("Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")

    def __exit__(self, *_):
        """After a signal, its other processes would go on writing to the directory."""
        self.session = {}
        self.call("Browser.close")
        self.wait(60)

    def call(self, method, **params):
        request = {"id": 1, "method": method, "params": params, **self.session}
        self.stdin.write(json.dumps(request).encode() + b"\0")
        self.stdin.flush()
        while True:
            while b"\0" not in self.unread:
                part = self.stdout.read1()
                assert part, f"Chromium has ended:\n{self.output()}"
                self.unread += part
            text, self.unread = self.unread.split(b"\0", 1)
            message = json.loads(text)
            assert "error" not in message, (method, message)
            if "id" in message:
                return message["result"]
            self.events.append(message)

    def open(self, url):
        result = self.call("Page.navigate", url=url)
        assert "errorText" not in result, result

    def evaluate(self, expression):
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True,
                           awaitPromise=True)
        assert "exceptionDetails" not in result, result
        return result["result"].get("value")

    def text(self, selector):
        return self.evaluate(f"document.querySelector({selector!r})?.textContent ?? ''")

    def count(self, selector):
        return self.evaluate(f"document.querySelectorAll({selector!r}).length")

    def seen(self, method):
        """Returns the parameters of all such events so far."""
        return [event["params"] for event in self.events if event["method"] == method]

    def set_screen(self, width, scheme="light"):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=600, mobile=False,
                  deviceScaleFactor=1)
        self.call("Emulation.setEmulatedMedia",
                  features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.evaluate("new Promise(requestAnimationFrame)")

    def screenshot(self, path):
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        image = self.call("Page.captureScreenshot", captureBeyondViewport=True,
                          clip={**size, "scale": 1})
        path.write_bytes(base64.b64decode(image["data"]))
