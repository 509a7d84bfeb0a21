import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { callsAsText } from '#contract/inference/tool-text.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { call, newKey, newToken } from '#tests/integration/gateway/visitors.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type Asked, type ScriptedAgent, startScriptedAgent } from '#tests/support/scripted-agent.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { closedProxy, CODEX_OFFLINE, writeSettings } from './agent-programs.ts';

/** The real Codex and opencode programs, with the settings that docs/models/clients.md prints, against a grid with a scripted model. */

const MODEL = 'my-model';
const DONE = 'The greeting is changed.';
const PATCH = '*** Begin Patch\n*** Update File: note.txt\n@@\n-Hello\n+Grüß dich\n*** End Patch\n';
/** The model's calls in order. It makes those for which the program offers the tool. */
const CALLS = [
  { name: 'apply_patch', arguments: { input: PATCH } },
  { name: 'read', arguments: { filePath: 'note.txt' } },
  { name: 'edit', arguments: { filePath: 'note.txt', oldString: 'Hello', newString: 'Grüß dich' } },
];
const TURN_MS = 120_000;

let grid: Grid;
let scripted: ScriptedAgent;
let key: string;

function script(asked: Asked): void {
  if (asked.message.type !== 'generate') return asked.end();
  const { messages = [], toolUse } = asked.message;
  const possible = CALLS.filter(({ name }) => toolUse?.tools.some((tool) => tool.name === name));
  const next = possible[messages.filter(({ role }) => role === 'tool').length];
  const text = next === undefined ? DONE : callsAsText([{ name: next.name, arguments: JSON.stringify(next.arguments) }]);
  asked.tokens(text.match(/[^]{1,4}/g) ?? []);
  asked.end();
}

beforeAll(async () => {
  grid = await startGrid();
  const token = await newToken(grid);
  const features = ['many-tools', 'free-arguments', 'long-grammars'];
  scripted = await startScriptedAgent({ url: grid.url, token, name: 'script', model: MODEL, contextSize: 32_768, features, script });
  await untilPresent(grid, [scripted.device]);
  ({ key } = await newKey(grid, 'coders'));
  await waitUntil('the model is offered', async () => (await call(grid.url, 'GET', `/v1/models/${MODEL}`, { key })).status === 200);
});
afterAll(async () => {
  await scripted.close();
  await endWithoutLeak(grid);
});

const OPENCODE_OFFLINE = {
  OPENCODE_DISABLE_AUTOUPDATE: '1',
  OPENCODE_DISABLE_MODELS_FETCH: '1',
  OPENCODE_DISABLE_DEFAULT_PLUGINS: '1',
  OPENCODE_DISABLE_LSP_DOWNLOAD: '1',
  npm_config_offline: 'true',
};

it.each([
  {
    heading: 'Codex CLI',
    program: process.env['CORPGRID_CODEX'] ?? 'codex',
    args: ['exec', '--skip-git-repo-check', '--sandbox', 'workspace-write', ...CODEX_OFFLINE.flatMap((setting) => ['-c', setting])],
    offline: {},
  },
  { heading: 'opencode', program: process.env['CORPGRID_OPENCODE'] ?? 'opencode', args: ['run'], offline: OPENCODE_OFFLINE },
])(
  '$heading completes a turn that edits a file',
  async ({ heading, program, args, offline }) => {
    const [home, cwd] = [await temporaryFolder('home'), await temporaryFolder('project')];
    writeSettings(heading, home, grid.url);
    writeFileSync(path.join(cwd, 'note.txt'), 'Hello\n');
    const proxy = await closedProxy();
    const proxies = { HTTP_PROXY: proxy.url, HTTPS_PROXY: proxy.url, NO_PROXY: '127.0.0.1' };
    const env = { PATH: process.env['PATH'], HOME: home, PWD: cwd, CORPGRID_KEY: key, ...proxies, ...offline };
    const running = promisify(execFile)(program, [...args, 'Change the greeting in note.txt.'], { cwd, env, timeout: TURN_MS });
    running.child.stdin?.end();
    const { stdout, stderr } = await running;
    expect(readFileSync(path.join(cwd, 'note.txt'), 'utf8'), stderr).toBe('Grüß dich\n');
    expect(stdout).toContain(DONE);
    expect(proxy.asked).toEqual([]);
  },
  2 * TURN_MS,
);
