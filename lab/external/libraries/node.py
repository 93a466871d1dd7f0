"""Gives out unique ids, and has a deliberate bug. Find it: synod lab test unique-ids node.py"""

from synod import Node, run


class Ids(Node):
    def start(self, saved):
        self.count = saved[-1] if saved else 0

    def on_generate(self, request):
        self.count += 1
        self.write(self.count)
        # The bug: the reply can leave before the write is safe. Call self.sync() here.
        self.reply(request, id=f"{self.id}-{self.count}")


run(Ids)
