import { note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { LocalPorts } from '#sdk/client/publish/local-ports.ts';
import { parsePortMapping } from '#sdk/client/publish/port-mapping.ts';
import { servePorts } from '#sdk/client/publish/publish-ports.ts';

import { interruptible } from '../interruptible.ts';
import type { GridOptions } from '../settings.ts';
import { logFollower } from './finish-run.ts';
import { returnCommand } from './way-back.ts';

/** `corpgrid exec --publish`. It runs until the shard ends or the user interrupts it, which leaves the job running. */
export async function execPublish(
  client: GridClient,
  job: string,
  mappings: readonly string[],
  shard: number | undefined,
  { json }: GridOptions,
): Promise<void> {
  const local = await LocalPorts.listen(mappings.map(parsePortMapping));
  let isFirst = true;
  await interruptible(async (signal) => {
    note('connecting as soon as the shard runs; Ctrl-C disconnects, and the job continues');
    const served = new AbortController();
    // Errors of the log are ignored, because `servePorts` gets the same ones and reports them.
    const logs = showSessionLog(client, job, AbortSignal.any([signal, served.signal])).catch(() => undefined);
    await servePorts(client, job, local, {
      shard,
      signal,
      onProblem: (text) => note(onOneLine(text)),
      onConnected(started) {
        const effect = started.runsAgain ? 'this attempt does not count, and the shard runs again' : 'its result is marked as entered';
        note(onOneLine(`connected to shard ${started.shard} on ${started.deviceName}; ${effect}`));
        if (isFirst && json === true) printJson({ job, ...started, ports: local.ports });
        else if (isFirst) for (const each of local.ports) print(`port ${each.port} is at http://127.0.0.1:${each.local}`);
        isFirst = false;
      },
    }).catch((error: unknown) => {
      served.abort();
      throw error;
    });
    await logs;
    signal.throwIfAborted();
    note('disconnected, because the attempt has ended');
  });
}

/** Follows the log of a session (a job of `run --publish`). It shows the program's access token, and warns before the job ends. */
async function showSessionLog(client: GridClient, id: string, signal: AbortSignal): Promise<void> {
  const job = await client.job(id);
  if (job.session === undefined) return;
  await logFollower(client, job)(signal);
  note(`the session has ended; get its files with: ${returnCommand(id, {})}`);
}
