import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it, vi } from 'vitest';

import { servedModel } from '#tests/integration/engines/model-servers/served-model.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER, shared } from '#tests/support/llama-server.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { closedProxy, CODEX_OFFLINE, writeSettings } from './agent-programs.ts';

/** The real Codex and Claude Code, against a llama-server that the grid starts. Its scripted model has the template of Qwen3.5. */

vi.setConfig({ testTimeout: 900_000 });

const MODEL = 'my-model';
const CONTEXT = 65_536;
const DONE = 'The greeting is written.';
const llama = shared('llama', LLAMA_SERVER ?? 'llama-server');

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('gpu', { slots: 1, more: llama.agentOptions });
}, 300_000);
afterAll(() => grid.end());

/** The model calls the tool. After a result, the template starts it in the second half of its script. */
async function serve(tool: string, parameter: string): Promise<void> {
  const call = `<tool_call>\n<function=${tool}>\n<parameter=${parameter}>\necho Hello >note.txt\n</parameter>\n</function>\n</tool_call>`;
  const hasResult = "messages | selectattr('role', 'equalto', 'tool') | list";
  const template = `${chatTemplates().get('Qwen3.5-4B')}{%- if add_generation_prompt and ${hasResult} %}<|done|>{%- endif %}`;
  const reply = `Go.</think>${call}<|im_end|><|done|>So.</think>${DONE}`;
  writeScriptedLlama(path.join(grid.folder, 'model.gguf'), { template, reply });
  const options = `-m model.gguf --port 8000 -np 1 -c ${CONTEXT} --override-kv llama.context_length=int:${CONTEXT} -t 1 --temp 0`;
  const command = [`${llama.bin}/llama-server`, ...options.split(' ')];
  await servedModel(grid, MODEL).serve(grid.folder, '--input', 'model.gguf', '--mount', 'llama', '--', ...command);
}

it.each([
  {
    name: 'Codex',
    program: process.env['CORPGRID_CODEX'] ?? 'codex',
    args: ['exec', '--skip-git-repo-check', '--sandbox', 'workspace-write', ...CODEX_OFFLINE.flatMap((setting) => ['-c', setting])],
    tool: ['exec_command', 'cmd'],
  },
  {
    name: 'Claude Code',
    program: process.env['CORPGRID_CLAUDE'] ?? 'claude',
    args: ['--tools', 'Bash', '--allowedTools', 'Bash', '--permission-mode', 'acceptEdits', '--print'],
    tool: ['Bash', 'command'],
  },
] as const)('$name finishes a task with a tool call', async ({ program, args, tool: [tool, parameter] }) => {
  await serve(tool, parameter);
  const [home, cwd] = [await temporaryFolder('home'), await temporaryFolder('project')];
  writeSettings('Codex CLI', home, grid.url);
  writeFileSync(path.join(cwd, 'note.txt'), '');
  const proxy = await closedProxy();
  const env = {
    PATH: process.env['PATH'],
    HOME: home,
    HTTP_PROXY: proxy.url,
    HTTPS_PROXY: proxy.url,
    NO_PROXY: '127.0.0.1',
    CORPGRID_KEY: grid.adminKey,
    ANTHROPIC_BASE_URL: grid.url,
    ANTHROPIC_AUTH_TOKEN: grid.adminKey,
    ANTHROPIC_MODEL: MODEL,
    CLAUDE_CODE_MAX_CONTEXT_TOKENS: String(CONTEXT),
    CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1',
  };
  const running = promisify(execFile)(program, [...args, 'Write a greeting into note.txt.'], { cwd, env, timeout: 600_000 });
  running.child.stdin?.end();
  const { stdout, stderr } = await running;
  expect(readFileSync(path.join(cwd, 'note.txt'), 'utf8'), stdout + stderr).toBe('Hello\n');
  expect(stdout).toContain(DONE);
  expect(proxy.asked).toEqual([]);
});
