import { spawn } from 'node:child_process';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID, type Ended } from '#tests/support/run-corpgrid.ts';
import { type Asked, type ScriptedAgent, startScriptedAgent } from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { newKey, newToken } from './visitors.ts';

const CTRL_C = '\x03';
const CTRL_D = '\x04';
const CHAT = `'${process.execPath}' '${CORPGRID}' chat`;

let grid: Grid;
let agent: ScriptedAgent;
let env: NodeJS.ProcessEnv;

function requestOf(asked = agent.asked.at(-1)) {
  if (asked?.message.type !== 'generate') throw new Error('the agent has not been asked for a completion');
  return asked.message;
}

/** The last message selects the behaviour. */
function script(asked: Asked): void {
  const message = requestOf(asked).messages?.at(-1)?.content ?? '';
  if (message === 'too long') return asked.end({ outcome: 'failed', code: 'CONTEXT_LENGTH', reason: 'too long', promptTokens: 9_999 });
  if (message === 'crash') return asked.end({ outcome: 'failed', code: 'ENGINE', reason: 'crashed', retryable: true });
  if (message === 'hang') return asked.tokens(['Once upon']);
  asked.tokens(['<think>', 'Pondering.', '</think>', message === 'escape' ? '\x1b[2Jgone' : `Reply to <${message}>`]);
  asked.end();
}

beforeAll(async () => {
  grid = await startGrid();
  agent = await startScriptedAgent({ url: grid.url, token: await newToken(grid), name: 'script', model: 'org/m', script });
  await untilPresent(grid, [agent.device]);
  env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: (await newKey(grid, 'writers')).key };
});
afterAll(async () => {
  await agent.close();
  await endWithoutLeak(grid);
});

/** Its stdin stays open unless the test ends it. */
function start(program: string, args: readonly string[]) {
  const child = spawn(program, args, { env });
  onTestFinished(() => void child.kill());
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) child[name].on('data', (chunk: Buffer) => void (output[name] += chunk.toString()));
  const ended = new Promise<Ended>((resolve) => child.once('close', (code) => resolve({ code, ...output })));
  return { child, output, ended };
}
const chat = (...args: string[]) => start(process.execPath, [CORPGRID, 'chat', ...args]);

describe('corpgrid chat with a prompt', () => {
  it('prints the reply on stdout and the reasoning on stderr, and sends its flags', async () => {
    const flags = '--system brief --temperature 0.5 --top-k 3 --seed 7 --max-tokens 50 --stop END --reasoning low'.split(' ');
    expect(await chat('org/m', 'two', 'words', ...flags).ended).toEqual({
      code: 0,
      stdout: 'Reply to <two words>\n',
      stderr: expect.stringMatching(/Pondering\.\n$/) as string,
    });
    expect(requestOf()).toMatchObject({
      messages: [{ role: 'system', content: 'brief' }, { role: 'user' }],
      sampling: { temperature: 0.5, topK: 3, seed: 7, maxTokens: 50, stop: ['END'] },
      thinking: 'low',
    });
  });

  it('takes piped input as the prompt, or appends it to the prompt', async () => {
    expect((await start('sh', ['-c', `echo piped | ${CHAT} org/m`]).ended).stdout).toBe('Reply to <piped>\n');
    expect((await start('sh', ['-c', `echo piped | ${CHAT} org/m Read:`]).ended).stdout).toBe('Reply to <Read:\n\npiped>\n');
  });

  it('replaces control characters, and keeps the exact text in --json', async () => {
    expect((await chat('org/m', 'escape').ended).stdout).toBe('\ufffd[2Jgone\n');
    const { stdout } = await chat('org/m', 'escape', '--json').ended;
    expect(JSON.parse(stdout)).toMatchObject({ content: '\x1b[2Jgone', reasoning: 'Pondering.', usage: { completionTokens: 4 } });
  });

  it.each([
    [2, 'does not exist', 'other hi'],
    [2, 'maximum context length', 'org/m too long'],
    [2, '--temperature: "hot"', 'org/m hi --temperature hot'],
    [2, 'the prompt is empty', 'org/m </dev/null'],
    [2, 'is not text', 'org/m </dev/zero'],
    [1, 'crashed', 'org/m crash'],
  ])('exits with %i and says "%s"', async (code, message, args) => {
    const ended = await start('sh', ['-c', `${CHAT} ${args}`]).ended;
    expect(ended).toEqual({ code, stdout: '', stderr: expect.stringContaining(message) as string });
  });

  it('stops the generation and exits with 130 on SIGINT', async () => {
    const { child, output, ended } = chat('org/m', 'hang');
    await waitUntil('the reply has begun', () => output.stdout !== '');
    child.kill('SIGINT');
    expect(await ended).toMatchObject({ code: 130, stdout: 'Once upon\n' });
    await waitUntil('the generation is cancelled', () => agent.asked.at(-1)?.cancelled === true);
  });

  it('says that the model is loading', async () => {
    const token = await newToken(grid);
    const slow = await startScriptedAgent({ url: grid.url, token, name: 'slow', model: 'slow', loads: () => undefined, script });
    onTestFinished(() => slow.close());
    await untilPresent(grid, [agent.device, slow.device]);
    const { output } = chat('slow', 'hi');
    await waitUntil('there is a note', () => output.stderr.endsWith('\n'));
    expect(output).toEqual({ stdout: '', stderr: 'loading slow ...\n' });
  });
});

describe('corpgrid chat on a terminal', () => {
  async function onTerminal() {
    const { child, output, ended } = start('script', ['--quiet', '--flush', '--return', '--command', `exec ${CHAT} org/m`, '/dev/null']);
    const type = async (keys: string, expected: RegExp): Promise<void> => {
      const from = output.stdout.length;
      child.stdin.write(keys);
      await waitUntil(`the terminal shows ${expected}`, () => expected.test(output.stdout.slice(from)));
    };
    await type('', />>> /);
    return { type, ended };
  }
  const history = (): string[] | undefined => requestOf().messages?.map(({ role, content }) => `${role}: ${content}`);

  it('keeps the history through a stopped reply, a failure and commands', async () => {
    const { type, ended } = await onTerminal();
    await type('one\r', /Reply to <one>.*>>> /s);
    await type('hang\r', /Once upon/);
    await type(CTRL_C, /\(stopped\).*>>> /s);
    await type('too long\r', /maximum context length.*>>> /s);
    await type(`dropped${CTRL_C}/system be brief\r`, /system prompt is set.*>>> /s);
    await type('/set temperature 9\r', /not a valid value.*>>> /s);
    await type('/set temperature 0\r', /temperature is 0.*>>> /s);
    await type('/model other\r', /does not exist.*>>> /s);
    await type('"""a\r/clear\r"""\r', /Reply to <a.*>>> /s);
    const earlier = ['user: one', 'assistant: Reply to <one>', 'user: hang', 'assistant: Once upon'];
    expect(history()).toEqual(['system: be brief', ...earlier, 'user: a\n/clear']);
    expect(requestOf().sampling.temperature).toBe(0);
    await type('/undo\r/etc/hosts?\r', /Reply to <\/etc.*>>> /s);
    expect(history()).toEqual(['system: be brief', ...earlier, 'user: /etc/hosts?']);
    await type('/clear\rtwo\r', /Reply to <two>.*>>> /s);
    expect(history()).toEqual(['system: be brief', 'user: two']);
    await type(CTRL_D, /\n/);
    expect((await ended).code).toBe(0);
  });

  it('leaves with 130 on Ctrl-C at an empty prompt', async () => {
    const { type, ended } = await onTerminal();
    await type(CTRL_C, /\n/);
    expect((await ended).code).toBe(130);
  });
});
