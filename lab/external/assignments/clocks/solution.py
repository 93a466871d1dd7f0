"""A solution of the assignment on logical clocks."""

from synod import Node, run


class Clocks(Node):
    def start(self, saved):
        self.lamport = 0
        self.vector = {node: 0 for node in self.nodes}

    def on_tick(self, request):
        self.lamport += 1
        self.vector[self.id] += 1
        self.reply(request, lamport=self.lamport, vector=self.vector)

    def on_tell(self, request):
        self.on_tick(request)
        self.send(request["to"], "news", lamport=self.lamport, vector=self.vector)

    def on_news(self, message):
        self.lamport = max(self.lamport, message["lamport"])
        for node, count in message["vector"].items():
            self.vector[node] = max(self.vector[node], count)


run(Clocks)
