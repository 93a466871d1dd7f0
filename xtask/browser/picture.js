// Takes the README's pictures of the Run page. They look best with the font Inter installed.

import { test } from "node:test";
import { laboratory, open } from "./support.js";

test("the pictures are in docs/teach/", async (t) => {
  const { origin } = await laboratory();
  for (const colorScheme of ["light", "dark"]) {
    const page = await open(t, `${origin}/lab/run#at=e250`, { colorScheme, reducedMotion: "reduce" });
    await page.waitForLoadState("networkidle");
    await page.screenshot({ path: `docs/teach/run-${colorScheme}.png` });
  }
});
