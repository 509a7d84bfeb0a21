import { randomUUID } from 'node:crypto';

import type { SeenAnswer } from '#actors/audit/answers.protocol.ts';
import { auditTaskOf, type Recomputed } from '#actors/audit/recomputed.ts';
import { createInferenceHost } from '#agent/inference/inference-host.ts';
import { createAnswerSigner } from '#agent/models/answer-signer.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';

/** A completion as the grid saw it, with the receipt that its device signed. */
export interface Answered {
  readonly seen: SeenAnswer;
  readonly receipt: SignedAnswer;
  /** The likeliest tokens at the last position, if the request asked for them. */
  readonly likeliest: readonly number[];
  /** The number of its tokens that came from drafts. */
  readonly acceptedDrafts: number;
}

/** A device with one model: the agent's engine in its process, and the agent's key. */
export interface AuditedModel {
  readonly key: KeyPair;
  readonly device: string;
  readonly sequences: number;
  answer(request: GenerationRequest): Promise<Answered>;
  recompute(answer: Pick<Answered, 'seen' | 'receipt'>): Promise<Recomputed>;
  end(): Promise<void>;
}

export interface AuditedModelOptions {
  readonly modelPath: string;
  /** SHA-256 of the file that it claims to serve. */
  readonly model: string;
  readonly device: string;
  readonly contextSize: number;
  readonly threads: number;
  readonly sequences: number;
}

async function auditedModel(options: AuditedModelOptions): Promise<AuditedModel> {
  const { modelPath, model, device, contextSize, threads, sequences } = options;
  const key = generateKeyPair();
  const log = { info() {}, warn() {} };
  const engine = createInferenceHost({ host: realHost(), modelPath, name: device, contextSize, sequences, threads, log, onState() {} });
  await engine.load();
  return {
    key,
    device,
    sequences,
    answer: (request) =>
      new Promise((resolve, reject) => {
        const generation = randomUUID();
        const tokens = [...(request.resume?.tokens ?? [])];
        const tokensFrom = tokens.length;
        let text = '';
        let likeliest: number[] = [];
        const signer = createAnswerSigner({ device, key }, { generation, model, request });
        const handle = engine.generate(
          { generation, request, likelihoods: true, drafts: true },
          {
            tokens(_from, more, piece, logprobs) {
              tokens.push(...more);
              text += piece;
              signer.append(more, piece);
              likeliest = logprobs?.at(-1)?.top.map(({ token }) => token) ?? likeliest;
              handle.credit(more.length);
            },
            ended(end) {
              const receipt = signer.sign(end);
              if (receipt === null || (end.outcome !== 'stop' && end.outcome !== 'length')) return reject(new Error(JSON.stringify(end)));
              const { promptTokens, outcome } = end;
              const textFrom = request.resume?.textLength ?? 0;
              const seen = {
                attempt: generation,
                began: Date.now(),
                device,
                model,
                request,
                tokens,
                text,
                textBefore: '',
                tokensFrom,
                textFrom,
                promptTokens,
                contextSize,
                outcome,
              };
              resolve({ seen, receipt, likeliest, acceptedDrafts: end.drafts?.accepted ?? 0 });
            },
          },
        );
      }),
    recompute: ({ seen, receipt }) =>
      new Promise((resolve, reject) => {
        const gaps: number[] = [];
        let prompt: string | undefined;
        let texts: Recomputed['texts'];
        engine.compute(
          { generation: randomUUID(), task: auditTaskOf(seen, receipt.statement) },
          {
            tokens: () => reject(new Error('a task has no tokens')),
            values(values) {
              gaps.push(...(values.gaps ?? []));
              prompt ??= values.prompt;
              texts ??= values.texts;
            },
            ended: (end) =>
              end.outcome === 'stop' ? resolve({ gaps, prompt, texts, tokens: end.promptTokens }) : reject(new Error(JSON.stringify(end))),
          },
        );
      }),
    end: () => engine.unload(),
  };
}

/** Loads a model for the duration of `use`. */
export async function withModel<T>(options: AuditedModelOptions, use: (model: AuditedModel) => Promise<T>): Promise<T> {
  const model = await auditedModel(options);
  try {
    return await use(model);
  } finally {
    await model.end();
  }
}

/** Maps the items with at most `atOnce` running concurrently. */
export async function together<T, R>(atOnce: number, items: readonly T[], work: (item: T, index: number) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const one = async (): Promise<void> => {
    for (let index = next++; index < items.length; index = next++) results[index] = await work(items[index] as T, index); // index < length
  };
  await Promise.all(Array.from({ length: atOnce }, one));
  return results;
}
