"""A node for every workload, which keeps its whole state under one key of a service.

The arguments are the workload, the service, and a mistake. With the service "none", nodes share nothing.
"""

import copy
import sys

from synod import Node, run

WORKLOAD, SERVICE, MISTAKE = sys.argv[1:]


def apply(state, request):
    """Changes the state, and returns the fields of the reply or the code of an error."""
    kind, key = request["type"], str(request.get("key"))
    items = state.setdefault(key, [])
    if kind == "echo":
        return {"echo": request["echo"] + MISTAKE}
    if kind == "generate":
        items.append(0)
        return {"id": len(items)}
    if kind in ("broadcast", "add", "write"):
        items.append(next(request[name] for name in ("message", "element", "delta", "value") if name in request))
        items.extend(items[-1:] if MISTAKE == "twice" else [])
    elif WORKLOAD == "lin-kv" and not items:
        return 20
    elif kind == "cas":
        if items[-1] != request["from"]:
            return 22
        items.append(request["to"])
    elif kind == "read":
        value = items[-1] if WORKLOAD == "lin-kv" else sum(items) if "counter" in WORKLOAD else items
        return {"value": value, "messages": value}
    elif kind == "send":
        items.append(request["msg"])
        return {"offset": len(items) - 1}
    elif kind == "poll":
        first = {"skip": 1, "repeat": -1}.get(MISTAKE, 0)
        logs = {key: list(enumerate(state.get(key, [])))[max(0, at + first) :] for key, at in request["offsets"].items()}
        return {"msgs": {} if MISTAKE == "hide" else logs}
    elif kind == "list_committed_offsets":
        return {"offsets": {}}
    elif kind == "txn":
        return {"txn": [operate(state, *operation) for operation in request["txn"]]}
    return {}


def operate(state, f, key, value):
    if f != "r":
        state[str(key)] = state.get(str(key), []) + [value] if f == "append" else value
    return [f, key, state.get(str(key)) if f == "r" else value]


class Store(Node):
    def start(self, saved):
        self.own, self.waiting, self.count = {}, {}, 0

    def call(self, then, kind, **fields):
        self.count += 1
        self.waiting[self.count] = then
        self.send(SERVICE, kind, msg_id=self.count, key="state", **fields)

    def on_answer(self, message):
        self.waiting.pop(message["in_reply_to"])(message)

    def on_request(self, request):
        def answer(result):
            self.refuse(request, result) if isinstance(result, int) else self.reply(request, **result)

        def change(read):
            state = copy.deepcopy(read.get("value", {}))
            result = apply(state, request)
            if state == read.get("value"):
                return answer(result)
            done = lambda reply: answer(result) if reply["type"] == "cas_ok" else self.on_request(request)
            self.call(done, "cas", to=state, create_if_not_exists=True, **{"from": read.get("value")})

        answer(apply(self.own, request)) if SERVICE == "none" else self.call(change, "read")

    def __getattr__(self, name):
        return self.on_answer if name.endswith(("_ok", "error")) else self.on_request


run(Store)
