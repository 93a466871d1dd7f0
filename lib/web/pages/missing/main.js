// The page for an address that this server does not have.

import { ready, shell } from "../lib/shell.js";

await shell(null);
ready();
