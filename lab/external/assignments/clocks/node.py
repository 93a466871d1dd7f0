"""Logical clocks. README.md has the task, and synod.py the methods of a node."""

from synod import Node, run


class Clocks(Node):
    def start(self, saved):
        self.lamport = 0
        self.vector = {node: 0 for node in self.nodes}

    def on_tick(self, request):
        # Advance both clocks.
        self.reply(request, lamport=self.lamport, vector=self.vector)

    def on_tell(self, request):
        # Advance both clocks, and put them into the message.
        self.send(request["to"], "news")
        self.reply(request, lamport=self.lamport, vector=self.vector)

    def on_news(self, message):
        # Take in what the sender knew.
        pass


run(Clocks)
