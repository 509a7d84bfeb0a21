import assert from 'node:assert/strict';
import path from 'node:path';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';

import { type Endpoint, stream, type Streamed } from '../failover-stream/failover-stream-answer.ts';
import { type Office, until } from './week-office.ts';
import type { Team } from './week-team.ts';
import { withRetries } from './with-retries.ts';

const MODEL = 'served';
/** With batches of one token, a reply does not depend on the prompt cache, and the server loads no BLAS library. */
const ARGS = `-m ${MODEL}.gguf -t 1 -np 1 -ub 1 --port`;

const programOf = ({ grid }: Office): string => path.join(grid.folder, 'opt/llama/bin/llama-server');

/** Registers a llama-server with only the libraries that it links. The gigabyte of its whole package would hide any growth of the disks. */
export async function registerServer(office: Office): Promise<void> {
  const program = programOf(office);
  writeTinyLlama(path.join(office.grid.folder, `${MODEL}.gguf`), {});
  const flags = `--port 8000 --idle-timeout 10s --pool servers --memory 1G --no-workdir --input ${MODEL}.gguf --bring '${program}'`;
  await office.admin(`installed=$(command -v "\${CORPGRID_LLAMA_SERVER:-llama-server}")
    install -D "$installed" '${program}'
    ldd "$installed" | grep -o '/.*/bin/\\.\\./lib/[^ ]*' | xargs -r -d '\\n' install -D -t opt/llama/lib
    corpgrid models serve ${MODEL} ${flags} -- '${program}' ${ARGS} 8000`);
}

/** The tenants' requests start the server, get the replies of a local one, and it stops by itself. */
export async function useServer(office: Office, teams: readonly Team[], day: number): Promise<void> {
  const { client, folder } = office.grid;
  const replicas = () => client.jobs(100, undefined, { name: MODEL });
  const earlier = await replicas();
  const port = await freePort();
  const local = office.logs.start('admin', `exec '${programOf(office)}' ${ARGS} ${port}`, folder, {});
  await Promise.all(
    teams.map(async (team, n) => {
      const request = { model: MODEL, messages: [{ role: 'user', content: 'count' }], max_tokens: 16 + 2 * day + n, temperature: 0 };
      const { content } = await askOnceLoaded({ url: `http://127.0.0.1:${port}`, key: 'none' }, request);
      await team.ask(n, request, content);
    }),
  );
  local.interrupt();
  await local.stdout;
  assert((await replicas()).length > earlier.length, 'the requests started no replica');
  await until('the idle server has stopped', async () => (await replicas()).every(({ state }) => state === 'cancelled'));
}

function askOnceLoaded(server: Endpoint, request: object): Promise<Streamed> {
  return withRetries('the local server', async () => {
    const reply = await stream(server, request);
    assert(reply.done && reply.content !== '', reply.error ?? 'the reply is empty');
    return reply;
  });
}
