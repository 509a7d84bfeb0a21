import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { on, once } from 'node:events';

import { WebSocket } from 'ws';

import { shellWord } from '#runtime/os/shell-word.ts';

import { until } from './week-office.ts';
import type { Compare, Person } from './week-person.ts';
import { withRetries } from './with-retries.ts';

const PACKAGES = 'jupyter-server==2.21.3,ipykernel==7.4.0';
/** Where the cells run without a grid. */
const LOCAL = '../local-notebook';

interface KernelMessage {
  readonly parent_header: { readonly msg_id?: string };
  readonly content: { readonly text?: string; readonly evalue?: string; readonly execution_state?: string };
}

export interface Notebook {
  run(cell: string): Promise<void>;
  /** Presses Ctrl-C. Compares what the cells have printed, and a file that they have written, with a local run. */
  close(file: string): Promise<void>;
}

/** Starts Jupyter as a session, and connects to a kernel through the published port, as a browser does. It continues the person's last one. */
export async function openNotebook(person: Person, compare: Compare): Promise<Notebook> {
  const flags = `--name notebook --publish 0:8888 --continue --memory 1G --pip ${PACKAGES} --out ../notebook`;
  const session = person.start(`exec '${process.execPath}' '${person.program}' run --pool office ${flags} -- jupyter server`);
  async function printed(pattern: RegExp): Promise<string> {
    await Promise.race([session.stdout, until(`the session prints ${pattern}`, () => pattern.test(session.output()))]);
    return pattern.exec(session.output())?.[1] ?? assert.fail(session.output());
  }
  const kernels = `${await printed(/ is at (http\S+)\n/)}/api/kernels`;
  const headers = { authorization: `token ${await printed(/token=(\w{48})/)}` };
  const response = await withRetries('the start of a kernel', () => fetch(kernels, { method: 'POST', headers }));
  assert.equal(response.status, 201);
  const { id } = (await response.json()) as { id: string };
  const socket = new WebSocket(`${kernels}/${id}/channels`, { headers });
  await once(socket, 'open');
  // An error also closes the socket, which the next cell reports.
  socket.on('error', () => {});
  const cells: string[] = [];
  let output = '';

  return {
    async run(code) {
      assert.equal(socket.readyState, WebSocket.OPEN, 'the connection to the kernel has closed');
      cells.push(code);
      const header = { msg_id: randomUUID(), msg_type: 'execute_request', session: id, username: person.name, version: '5.3' };
      socket.send(JSON.stringify({ channel: 'shell', header, parent_header: {}, metadata: {}, content: { code, silent: false } }));
      for await (const [data] of on(socket, 'message', { close: ['close'] })) {
        const { parent_header: request, content } = JSON.parse(String(data)) as KernelMessage;
        if (request.msg_id !== header.msg_id) continue;
        output += content.text ?? content.evalue ?? '';
        if (content.execution_state === 'idle') return;
      }
    },
    async close(file) {
      socket.close();
      session.interrupt();
      await session.stdout;
      const python = `HOME=$PWD/home ../.venv/bin/python -c ${shellWord(cells.join('\n'))}`;
      compare('the notebook’s cells', output.trim(), await person.sh(`mkdir -p ${LOCAL}/home; cd ${LOCAL}; ${python}`));
      compare('the notebook’s file', await person.sh(`cat ../notebook/${file}`), await person.sh(`cat ${LOCAL}/${file}`));
      person.shardsReceived += 1;
    },
  };
}

/** A later session has the earlier ones' files and home folder, lacks what they have deleted, and gets a local edit. */
export async function continueNotebook(person: Person, compare: Compare, day: number): Promise<void> {
  await person.sh(`echo 'plan of day ${day}' | tee plan.txt ${LOCAL}/plan.txt`);
  const notebook = await openNotebook(person, compare);
  await notebook.run(`import pathlib, zlib
here = pathlib.Path()
print([(file.name, zlib.crc32(file.read_bytes())) for file in sorted(here.glob("*.txt"))])
for draft in list(here.glob("draft-*.txt")): draft.unlink()
for file in here / "squares.txt", here / "draft-${day}.txt", here.home() / "history":
    with file.open("a") as opened: print(${day}, file=opened)
    print(file.read_text()[-20:])`);
  await notebook.close('squares.txt');
}

/** Writes the work of all sessions into the project. */
export async function applyNotebook(person: Person, compare: Compare): Promise<void> {
  await person.sh('corpgrid results notebook --apply');
  compare('the applied files', await person.sh('sha256sum *.txt'), await person.sh(`cd ${LOCAL}; sha256sum *.txt`));
}
