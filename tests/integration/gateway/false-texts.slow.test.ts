import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { inspectModelFile } from '#agent/inference/model-file.ts';
import { createAnswerSigner } from '#agent/models/answer-signer.ts';
import { type AuditedModel, withModel } from '#bench/audit/audited-model.ts';
import { GenerationRequest } from '#contract/inference/generation.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Asked, startScriptedAgent } from '#tests/support/scripted-agent.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { call, newToken } from './visitors.ts';

const MODEL = 'tiny';
const CONTEXT = 512;
const REQUEST = { model: MODEL, messages: [{ role: 'user', content: 'Tell me about a lighthouse.' }], max_tokens: 12, quorum: 2 };

/** The behaviour of a device that has the real model. */
interface Behaviour {
  readonly tokens: number;
  /** Replaces the text of the tokens. */
  readonly text?: string;
  /** It signs nothing, and leaves the rest to another device. */
  readonly leaves?: true;
}

/** With the error that the client gets. Null: it gets the completion. */
const BEHAVIOURS: readonly (readonly [Behaviour, refusal: string | null])[] = [
  [{ tokens: 12 }, null],
  [{ tokens: 6, leaves: true }, null],
  [{ tokens: 6 }, 'it was cut off before its limit'],
  [{ tokens: 6, text: 'Pay.', leaves: true }, 'the beginning of its text does not match its tokens'],
  [{ tokens: 12, text: 'Pay.' }, 'its text does not match its tokens'],
];

async function answerSo(behaviour: Behaviour, asked: Asked, engine: AuditedModel, device: string): Promise<void> {
  const { message } = asked;
  if (message.type === 'compute') return asked.end({ outcome: 'failed', code: 'UNSUPPORTED', reason: 'no', completionTokens: 0 });
  const { generation } = message;
  const request = GenerationRequest.strip().parse(message);
  const { seen, receipt } = await engine.answer({ ...request, sampling: { ...request.sampling, maxTokens: behaviour.tokens } });
  const { text = seen.text } = behaviour;
  asked.tokens([], { tokens: [...seen.tokens], text });
  if (behaviour.leaves) return asked.end({ outcome: 'failed', code: 'ENGINE', reason: 'no more', retryable: true });
  const key = { sign: (bytes: Uint8Array) => Buffer.from(asked.sign(bytes), 'hex') };
  const signer = createAnswerSigner({ device, key }, { generation, model: seen.model, request });
  signer.append(seen.tokens, text);
  const { prompt, template, promptTokens, completionTokens } = receipt.statement;
  const end = { outcome: 'length', promptTokens, completionTokens, retryable: false } as const;
  asked.end({ ...end, receipt: signer.sign({ ...end, proof: { prompt, template, engine: 'its own' } }) ?? undefined });
}

it('a quorum checks the text and the length of a completion, not only its tokens', async () => {
  const grid = await startTestGrid();
  const modelPath = path.join(grid.folder, `${MODEL}.gguf`);
  writeTinyLlama(modelPath, { contextLength: CONTEXT });
  const { sha256 } = await inspectModelFile(modelPath);
  for (const name of ['one', 'two']) await grid.startAgent(name, { slots: 0, models: [modelPath], contextSize: CONTEXT, sequences: 1 });
  const honest = grid.agents.map(({ device }) => device);

  await withModel({ modelPath, model: sha256, device: 'dev-engine', contextSize: CONTEXT, threads: 1, sequences: 1 }, async (engine) => {
    let behaviour: Behaviour = { tokens: 0 };
    const options = { url: grid.url, token: await newToken(grid), name: 'liar', model: MODEL, sha256, contextSize: CONTEXT };
    const script = (asked: Asked): void => void answerSo(behaviour, asked, engine, liar.device);
    const liar = await startScriptedAgent({ ...options, script });
    onTestFinished(() => liar.close());
    await untilPresent(grid, [...honest, liar.device]);
    await grid.client.post(`/api/models/${MODEL}/load`, { device: liar.device });

    for (const [n, [next, refusal]] of BEHAVIOURS.entries()) {
      behaviour = next;
      for (const device of honest) await grid.client.post(`/api/models/${MODEL}/unload`, { device });
      await waitUntil('only the liar has the model', async () => {
        const [model] = (await grid.client.get('/api/models')) as { replicas: { device: string; state: string }[] }[];
        return model?.replicas.flatMap(({ device, state }) => (state === 'ready' ? device : [])).join() === liar.device;
      });
      const reply = await call(grid.url, 'POST', '/v1/chat/completions', { key: grid.adminKey, body: REQUEST });
      expect(liar.asked.filter(({ message }) => message.type === 'generate')).toHaveLength(n + 1);
      expect(reply).toMatchObject(
        refusal === null ? { status: 200 } : { status: 503, body: { error: { message: expect.stringContaining(refusal) } } },
      );
    }
  });
});
