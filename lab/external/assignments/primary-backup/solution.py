"""A solution of the assignment on primary and backup. Every request, also a read, passes through a log."""

from synod import NO_SUCH_KEY, PRECONDITION_FAILED, Node, run


class Replica(Node):
    def start(self, saved):
        self.is_alone = "alone" in saved
        self.role = "primary" if self.id == "n1" or self.is_alone else "backup"
        self.log = [record for record in saved if record != "alone"]
        self.store, self.applied = {}, 0
        self.on_timer("retry")

    def append(self, requests):
        for request in requests:
            self.log.append(request)
            self.write(request)
        self.sync()

    def commit(self, length):
        while self.applied < length:
            self.apply(self.log[self.applied], True)
            self.applied += 1

    def forward(self):
        if self.is_alone:
            self.commit(len(self.log))
        elif self.role == "primary" and self.applied < len(self.log):
            self.send("n2", "forward", start=self.applied, requests=self.log[self.applied :])

    def on_request(self, request):
        if self.role != "primary":
            return self.refuse(request)
        self.append([request])
        self.forward()

    on_read = on_write = on_cas = on_request

    def on_forward(self, message):
        if not self.is_alone:
            self.append(message["requests"][len(self.log) - message["start"] :])
            self.send("n1", "ack", length=message["start"] + len(message["requests"]))

    def on_ack(self, message):
        self.commit(message["length"])

    def on_timer(self, name):
        self.forward()
        self.set_timer("retry", 50)

    def on_take_over(self, request):
        self.is_alone, self.role = True, "primary"
        self.write("alone")
        self.sync()
        self.forward()
        self.reply(request)

    def apply(self, request, answers):
        """Applies a request to the store, and answers its client if `answers`."""
        kind, key, error, fields = request["type"], request["key"], None, {}
        if kind != "write" and key not in self.store:
            error = NO_SUCH_KEY
        elif kind == "read":
            fields = {"value": self.store[key]}
        elif kind == "cas" and self.store[key] != request["from"]:
            error = PRECONDITION_FAILED
        else:
            self.store[key] = request["to" if kind == "cas" else "value"]
        if answers and error:
            self.refuse(request, error)
        elif answers:
            self.reply(request, **fields)


run(Replica)
