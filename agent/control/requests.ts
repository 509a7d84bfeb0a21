import { randomUUID } from 'node:crypto';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { agentIn } from '#agent/state/state-folder.ts';
import { rename } from '#runtime/os/rename.ts';

/**
 * How a command on the machine asks its running agent, which has no listening socket. A request is an empty file, so it names a verb and
 * nothing else, and can be made on a full disk:
 *
 *   requests/ID.VERB ──the agent takes it──▶ ID.taken ──the agent has carried it out──▶ ID.reply ──the command reads it──▶ (deleted)
 */
export type Verb = 'status' | 'clean';

const REQUEST = /^([0-9a-f-]{36})\.(status|clean)$/;
const POLL_MS = 25;
/** The agent looks for requests twice a second. */
const TAKEN_WITHIN_MS = 5_000;

const folderIn = (stateFolder: string): string => path.join(stateFolder, 'requests');

/** Removes what earlier commands have left. Call it when the agent starts. */
export async function openRequests(stateFolder: string): Promise<void> {
  await rm(folderIn(stateFolder), { recursive: true, force: true });
  await mkdir(folderIn(stateFolder), { recursive: true, mode: 0o700 });
}

/** Takes the waiting requests. Each `reply` rejects if it cannot be written. */
export async function takeRequests(stateFolder: string): Promise<{ readonly verb: Verb; reply(value: unknown): Promise<void> }[]> {
  const at = (name: string): string => path.join(folderIn(stateFolder), name);
  const taken = [];
  for (const name of await readdir(folderIn(stateFolder)).catch(() => [])) {
    const [, id, verb] = REQUEST.exec(name) ?? [];
    if (id === undefined) continue;
    try {
      await rename(at(name), at(`${id}.taken`));
    } catch {
      // The command has given up.
      continue;
    }
    const reply = async (value: unknown): Promise<void> => {
      try {
        await writeFile(at(`${id}.new`), JSON.stringify(value), { flag: 'wx' });
        await rename(at(`${id}.new`), at(`${id}.reply`));
      } finally {
        for (const ending of ['new', 'taken']) await rm(at(`${id}.${ending}`), { force: true });
      }
    };
    taken.push({ verb: verb as Verb, reply });
  }
  return taken;
}

/** The agent's reply; undefined if the agent does not take the request in time, ends, or cannot write the reply. */
export async function askAgent(stateFolder: string, verb: Verb): Promise<unknown> {
  const id = randomUUID();
  const at = (ending: string): string => path.join(folderIn(stateFolder), `${id}.${ending}`);
  const read = (ending: string): Promise<string | null> => readFile(at(ending), 'utf8').catch(() => null);
  const deadline = performance.now() + TAKEN_WITHIN_MS;
  try {
    await mkdir(folderIn(stateFolder), { recursive: true, mode: 0o700 });
    await writeFile(at(verb), '', { flag: 'wx' });
    for (;;) {
      await sleep(POLL_MS);
      // The files are read in the order of the states, so that a concurrent rename cannot hide the request.
      const waiting = await read(verb);
      const taken = await read('taken');
      const reply = await read('reply');
      if (reply !== null) return JSON.parse(reply);
      const isPending = waiting === null ? taken !== null && (await agentIn(stateFolder)) !== null : performance.now() < deadline;
      if (!isPending) return undefined;
    }
  } finally {
    for (const ending of [verb, 'reply']) await rm(at(ending), { force: true });
  }
}
