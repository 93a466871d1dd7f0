"""A solution of the assignment on reliable broadcast: each node repeats a number until it is acknowledged."""

from synod import Node, run


class Broadcast(Node):
    def start(self, saved):
        self.numbers = set(saved)
        self.owed = {peer: set(saved) for peer in self.peers}
        self.on_timer("gossip")

    def learn(self, numbers):
        for number in sorted(set(numbers) - self.numbers):
            self.numbers.add(number)
            self.write(number)
            for owed in self.owed.values():
                owed.add(number)
        self.sync()

    def on_broadcast(self, request):
        self.learn([request["message"]])
        self.reply(request)

    def on_read(self, request):
        self.reply(request, messages=sorted(self.numbers))

    def on_gossip(self, message):
        self.learn(message["numbers"])
        self.on_ack(message)
        self.send(message["src"], "ack", numbers=message["numbers"])

    def on_ack(self, message):
        self.owed[message["src"]] -= set(message["numbers"])

    def on_timer(self, name):
        for peer, owed in self.owed.items():
            if owed:
                self.send(peer, "gossip", numbers=sorted(owed))
        self.set_timer("gossip", 60)


run(Broadcast)
