import path from 'node:path';

import { median } from '#bench/benchmark.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { agentOf, enginePidOf, mustRun, stagesOf, streamFrom, untilServing } from '#tests/support/split-grid.ts';

import type { Recorder, SplitRig } from './split-rig.ts';

const MODEL = 'tiny';
const SEED = 1;
const TOKENS = 200;
/** One in this many kills ends the agent, and the others only the process of its stage. */
const AGENT_EVERY = 5;
/** Each sampled token depends on the whole context, so a context that was read again wrongly changes the text too. */
const FIELDS = { temperature: 1, seed: SEED, deterministic: true };

/**
 * Kills a random stage at a random place in the first half of a stream, which must then equal an undisturbed one. The model is tiny, because
 * the size of a model changes only how long a recovery takes. One machine is spare, and a killed agent is restarted as the next spare.
 */
export async function measureKills(rig: SplitRig, record: Recorder, kills: number): Promise<void> {
  const { grid } = rig;
  const file = path.join(grid.folder, `${MODEL}.gguf`);
  writeTinyLlama(file, { layers: 6 });
  await Promise.all([rig.startAgent('spare'), mustRun(grid, 'models', 'pull', '--no-trial', file, '--context', '512')]);
  await untilServing(grid, MODEL, ['spare']);
  await mustRun(grid, 'models', 'load', MODEL, '--split', String(rig.stages.length));
  const expected = await streamFrom(grid, MODEL, TOKENS, { fields: FIELDS });
  if (expected.tokens !== TOKENS) throw new Error(`the undisturbed stream has ${expected.tokens} tokens`);

  const random = randomFrom(SEED);
  const pauses: number[] = [];
  let wrong = 0;
  let agentKills = 0;
  for (let kill = 1; kill <= kills; kill++) {
    const index = Math.floor(random() * rig.stages.length);
    const length = (random() * expected.text.length) / 2;
    const killsAgent = kill % AGENT_EVERY === 2;
    const agent = agentOf(grid, (await stagesOf(grid, MODEL))[index]);
    const engine = enginePidOf(agent);
    let killed: unknown;
    const onChunk = (_: number, text: string): unknown =>
      text.length >= length && (killed ??= killsAgent ? agent.kill() : process.kill(engine, 'SIGKILL'));
    let outcome: string;
    try {
      const { text, tokens, pauseMs } = await streamFrom(grid, MODEL, TOKENS, { fields: FIELDS, onChunk });
      if (text !== expected.text || tokens !== TOKENS) throw new Error('the stream differs');
      // A kill after the last token would show nothing. The stream has waited for a new process only if the stage has one by now.
      if (enginePidOf(agentOf(grid, (await stagesOf(grid, MODEL))[index])) === engine) throw new Error('the stage was not replaced');
      pauses.push(pauseMs);
      outcome = `paused for ${Math.round(pauseMs)} ms`;
    } catch (error) {
      wrong += 1;
      outcome = `FAILED: ${error instanceof Error ? error.message : String(error)}`;
    }
    record.note(`  kill ${kill}, the ${killsAgent ? 'agent' : 'process'} of stage ${index}: ${outcome}`);
    if (killsAgent && killed !== undefined) {
      agentKills += 1;
      await rig.startAgent(agent.name);
    }
  }
  record.figure('kills', kills);
  record.figure('kills of a whole agent', agentKills);
  record.figure('streams that failed, or lost or repeated a token', wrong, { atMost: 0 });
  if (pauses.length === 0) return;
  record.figure('pause after a kill, median ms', median(pauses));
  record.figure('pause after a kill, longest ms', Math.max(...pauses));
}
