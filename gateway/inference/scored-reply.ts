import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';

import type { GatewayArgs } from '../context.ts';
import type { PromptScoring } from './dialect.ts';
import { ModelRefused, requestCancelled } from './errors.ts';
import { openReply, type Reply, type ReplyEnd, type ReplyOptions, type ReplySink, startReply } from './reply.ts';
import { waitingAs } from './tier.ts';

/**
 * A reply with one choice for each prompt, which begins with the prompt and its log-probabilities. A task scores each prompt. The
 * generations start when all tasks have ended, and usually find the prompt in the replica's cache. The first token has no log-probability,
 * which is reported as NaN.
 */
export function startScoredReply(args: Pick<GatewayArgs, 'generate' | 'randomId'>, options: ReplyOptions, scoring: PromptScoring): Reply {
  const { by, found, requests, sink } = options;
  const scored = requests.map((): TokenLogprob[] => []);
  const tasks = openReply({
    choices: requests.length,
    n: 1,
    sink: { started: (device) => sink.started(device), text() {}, finished() {} },
    refused: (why) => new ModelRefused(why, found.model.contextSize),
  });
  for (const [index, request] of requests.entries()) {
    const ref = args.generate({
      generation: args.randomId(),
      model: found.model.name,
      modelFile: found.model.sha256,
      pool: found.pool,
      work: { task: taskOf(request, scoring) },
      usage: { tenant: by.tenant, apiKey: by.keyId },
      pools: by.pools,
      job: by.job,
      modelScopes: by.models,
      ...waitingAs(options.tier),
      sink: { ...tasks.sinkOf(index), values: ({ likelihoods = [] }) => void scored[index]?.push(...likelihoods) },
    });
    tasks.begun(ref);
  }

  let running: Reply = tasks;
  let isCancelled = false;
  const over = tasks.over.then((end): ReplyEnd | Promise<ReplyEnd> => {
    if (!end.ok) return end;
    if (isCancelled) return { ok: false, error: requestCancelled(), usage: end.usage };
    const endTokens = scored.map((tokens) => (scoring.generates ? tokens.pop() : undefined));
    for (const [prompt, tokens] of scored.entries()) {
      const { text, logprobs } = echoOf(requests[prompt]?.prompt, tokens);
      sink.text(prompt, text, logprobs);
      if (!scoring.generates) sink.finished(prompt, 'length');
    }
    if (!scoring.generates) return end;
    // Another coordinator could not repeat the prompt's events, so the stream gets no state to resume it.
    running = startReply(args, { ...options, sink: withEndTokens(sink, endTokens), isPromptCharged: true, resumeState: undefined });
    return running.over.then((last) => ({ ...last, usage: { ...last.usage, promptTokens: end.usage.promptTokens, cachedTokens: 0 } }));
  });
  return {
    over,
    cancel() {
      isCancelled = true;
      running.cancel();
    },
  };
}

function taskOf({ prompt = '', controlTokens, sampling }: GenerationRequest, { generates }: PromptScoring): ModelTask {
  return { kind: 'score-prompt', prompt, controlTokens: controlTokens ?? false, alternatives: sampling.logprobs ?? 0, withEnd: generates };
}

/** The tokenizer may put a begin token and a space before a text. They are left out of the tokens' texts, so that offsets fit the prompt. */
function echoOf(prompt: GenerationRequest['prompt'], tokens: readonly TokenLogprob[]): { text: string; logprobs: TokenLogprob[] } {
  const decoded = Buffer.concat(tokens.map(({ bytes }) => bytes)).toString();
  const text = typeof prompt === 'string' ? prompt : decoded;
  let added = decoded.endsWith(text) ? Buffer.byteLength(decoded) - Buffer.byteLength(text) : 0;
  const logprobs = tokens.map((token, position) => {
    const bytes = token.bytes.subarray(added);
    added -= token.bytes.length - bytes.length;
    return { ...token, bytes, ...(position === 0 && { logprob: Number.NaN }) };
  });
  return { text, logprobs };
}

/**
 * Reports the end token of a completion that has no other token. Evaluation harnesses request one token and drop the last entry, which
 * would otherwise be the last token of their prompt.
 */
function withEndTokens(sink: ReplySink, endTokens: readonly (TokenLogprob | undefined)[]): ReplySink {
  const withTokens = new Set<number>();
  return {
    started: (device) => sink.started(device),
    text(index, text, logprobs) {
      if (logprobs.length > 0) withTokens.add(index);
      sink.text(index, text, logprobs);
    },
    finished(index, reason) {
      const end = endTokens[index];
      if (end !== undefined && !withTokens.has(index)) sink.text(index, '', [end]);
      sink.finished(index, reason);
    },
  };
}
