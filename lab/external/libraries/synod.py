"""Runs a node in Synod's simulated time.

Derive a class from Node, and pass it to run(). Each message of the type `x` calls its method
`on_x(message)`. A message is a dict of its fields, with the sender under "src". print() writes to
standard error, which the Run page shows at each step.

A node must do the same whenever it gets the same inputs. So use self.now instead of the module
time, and timers instead of threads. The module random is safe, because the simulator seeds it.
"""

import json
import os
import random
import sys

# The codes of errors that clients understand.
NOT_SUPPORTED, UNAVAILABLE, NO_SUCH_KEY, PRECONDITION_FAILED = 10, 11, 20, 22

_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False, check_circular=False).encode
_decode = json.JSONDecoder().raw_decode
# The lines of a step leave together, whatever the buffering of sys.stdout.
_output = open(1, "w", buffering=1 << 16, closefd=False)
_STOPPED = 75


class Node:
    """One life of a node. A crash loses everything but its writes."""

    id: str  # such as "n1"
    nodes: list  # all nodes, in the same order everywhere
    peers: list  # all other nodes
    now: float  # milliseconds on a clock that never goes back, until a crash
    wall: float  # milliseconds since 1970 on a clock that may be wrong, and may jump

    def start(self, saved):
        """Is called first. `saved` has the values of the writes that have survived, oldest first."""

    def on_timer(self, name):
        """Is called when a timer has run out."""

    def state(self):
        """What the Run page shows of this node. The entry "role" colours its line."""
        return {name: value for name, value in vars(self).items() if name not in Node.__annotations__ and name[0] != "_"}

    def send(self, dest, type, /, **fields):
        """Sends a message. It may be lost, late or delivered twice."""
        fields["type"] = type
        _output.write(f'{{"src":"{self.id}","dest":{_encode(dest)},"body":{_encode(fields)}}}\n')

    def reply(self, request, /, **fields):
        """Answers a client's request with success."""
        self.send(request["src"], request["type"] + "_ok", in_reply_to=request.get("msg_id"), **fields)

    def refuse(self, request, code=UNAVAILABLE):
        """Tells a client that its request has no effect, and never will have."""
        self.send(request["src"], "error", in_reply_to=request.get("msg_id"), code=code)

    def set_timer(self, name, least, most=None):
        """Calls on_timer(name) once, after `least` to `most` milliseconds. It replaces a timer of that name."""
        self._ask("set_timer", f',"name":{_encode(name)},"after":[{least},{least if most is None else most}]')

    def cancel_timer(self, name):
        self._ask("cancel_timer", f',"name":{_encode(name)}')

    def write(self, value):
        """Appends a value to the disk. A crash soon afterwards may lose it, with all later ones."""
        self._ask("write", f',"value":{_encode(value)}')

    def sync(self):
        """Holds back all later messages and replies until the writes so far are safe, as fsync would."""
        self._ask("sync")

    def _ask(self, type, fields=""):
        _output.write(f'{{"src":"{self.id}","dest":"synod","body":{{"type":"{type}"{fields}}}}}\n')


def run(node_class):
    """Runs the node. Each life is a forked process, so a crash also resets global variables."""
    if sys.stdin.isatty():
        sys.exit("This program is a node. Run it with `synod lab test` or `synod lab grade`.")
    sys.stdout = sys.stderr
    while child := os.fork():
        status = os.waitpid(child, 0)[1]
        code = os.WEXITSTATUS(status) if os.WIFEXITED(status) else 128 + os.WTERMSIG(status)
        if code != _STOPPED:
            sys.exit(code)
    node = node_class()
    for line in sys.stdin:
        envelope = _decode(line)[0]
        message = envelope["body"]
        message["src"] = envelope["src"]
        if message["type"] == "init":
            node.id, node.nodes = message["node_id"], message["node_ids"]
            node.peers = [other for other in node.nodes if other != node.id]
            node.reply(message, simulated=True, reusable=True)
        elif message["type"] == "stop" and message["src"] == "synod":
            node._ask("done")
            _output.flush()
            os._exit(_STOPPED)
        else:
            node.now, node.wall = envelope["now"], envelope["wall"]
            _handle(node, message)
            if "inspect" in envelope:
                node.send("synod", "done", state={str(name): str(value) for name, value in node.state().items()})
            else:
                node._ask("done")
        _output.flush()


def _handle(node, message):
    kind, is_own = message["type"], message["src"] == "synod"
    if is_own and kind == "start":
        random.seed(message["seed"])
        node.start(message["saved"])
    elif is_own and kind == "timer":
        node.on_timer(message["name"])
    elif message["src"].startswith("c") and not hasattr(node, "on_" + kind):
        node.refuse(message, NOT_SUPPORTED)
    else:
        getattr(node, "on_" + kind)(message)
