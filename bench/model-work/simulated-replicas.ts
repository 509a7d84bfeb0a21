import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

import { MODEL } from '#bench/inference/completions-client.ts';
import { randomTexts } from '#bench/inference/embeddings.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { startGrid } from '#tests/support/grid.ts';
import type * as Scripted from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { apiOf, loadReplicas, programOf, SEQUENCES } from './contenders.ts';
import { byQuestion, type Figures, startBatch } from './workloads.ts';

const REPLICAS = 64;
/** A line takes half to one and a half times this long. */
const LINE_MS = 2_000;
/** At six lines for each document, that is 2.3 times what the replicas can answer. */
const DOCUMENTS_PER_SECOND = 50;
const WORDS = 600;

/** The mean use of the sequences in the `seconds` after a batch's first line has started. The coordinator is real, and an engine is a timer. */
export async function simulatedReplicas(checkout: string, seconds: number): Promise<Figures> {
  await using stack = new AsyncDisposableStack();
  // A timer cannot be audited.
  const starting = startGrid({ program: programOf(checkout), environment: { CORPGRID_AUDIT_SHARE: '0' } });
  const grid = stack.adopt(await starting, (started) => started.end());
  // The agents must have the coordinator's version.
  const { startScriptedAgent } = (await import(
    pathToFileURL(path.join(checkout, 'tests/support/scripted-agent.ts')).href
  )) as typeof Scripted;
  const { token } = await grid.plainClient.post<{ token: string }>('/api/tokens', { name: 'simulated', uses: REPLICAS });
  const random = randomFrom(5);
  let endsAt: number | undefined;
  let busyMs = 0;
  function script(asked: Scripted.Asked): void {
    const ms = LINE_MS * (0.5 + random());
    endsAt ??= performance.now() + 1_000 * seconds;
    busyMs += Math.max(0, Math.min(ms, endsAt - performance.now()));
    setTimeout(() => {
      asked.tokens(['yes']);
      asked.end();
    }, ms);
  }
  const agents: Scripted.ScriptedAgent[] = [];
  for (let n = 0; n < REPLICAS; n++) {
    const options = { url: grid.url, token, name: `desk-${n}`, model: MODEL, sequences: SEQUENCES, remembers: false, script };
    agents.push(stack.adopt(await startScriptedAgent(options), (agent) => agent.close()));
  }
  await loadReplicas(grid, MODEL, agents);
  await startBatch(apiOf(grid.url, grid.adminKey), byQuestion(randomTexts()(DOCUMENTS_PER_SECOND * seconds, WORDS)));
  await waitUntil('the batch has started', () => endsAt !== undefined);
  await sleep(1_000 * seconds);
  const sequences = busyMs / (1_000 * seconds);
  return { simulatedSequences: sequences, simulatedSequencesPercent: (100 * sequences) / (REPLICAS * SEQUENCES) };
}
