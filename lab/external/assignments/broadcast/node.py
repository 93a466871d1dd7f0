"""Reliable broadcast. README.md has the task, and synod.py the methods of a node."""

from synod import Node, run


class Broadcast(Node):
    def start(self, saved):
        self.numbers = set()

    def on_broadcast(self, request):
        self.numbers.add(request["message"])
        # Tell self.peers, with self.send(peer, "gossip", numbers=[...]).
        self.reply(request)

    def on_read(self, request):
        self.reply(request, messages=sorted(self.numbers))

    def on_gossip(self, message):
        pass

    def on_timer(self, name):
        # After self.set_timer("retry", 100), send again what may have been lost.
        pass


run(Broadcast)
