import { setTimeout as sleep } from 'node:timers/promises';

/**
 * Polls for a condition outside this process, such as another process, a file or a server. The timeout only detects a hang, and does not
 * test the product's speed.
 *
 * @throws after `withinMs`, naming `what`
 */
export async function waitUntil(what: string, check: () => boolean | Promise<boolean>, withinMs = 120_000, everyMs = 20): Promise<void> {
  const deadline = performance.now() + withinMs;
  while (!(await check())) {
    if (performance.now() > deadline) throw new Error(`timed out after ${withinMs} ms waiting until ${what}`);
    await sleep(everyMs);
  }
}
