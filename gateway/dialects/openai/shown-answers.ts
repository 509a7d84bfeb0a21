import { z } from 'zod';

import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { ReplyUsage } from '#gateway/inference/answers.ts';

import { type ChatHead, type ChoiceReading, ChoiceStream, SSE_DONE, sseEvent, usageEvent, usageOf } from './chunks.ts';
import { TextStream, textUsageEvent } from './completion-objects.ts';
import type { OpenAiErrorReply } from './errors.ts';
import { ResponseWriter } from './responses/response-objects.ts';

/**
 * How a streamed answer is shown: what a door has to know besides the answer itself, and the events that come of both. The same pieces give the
 * same events, so that a later coordinator can go on behind the last one that a client saw.
 */

/** Which of a reply's choices it is, how many there are, and how many of them have the same prompt. */
const Choice = z.strictObject({ index: z.number().int().nonnegative(), of: z.number().int().positive(), n: z.number().int().positive() });
export const ONLY_CHOICE: z.infer<typeof Choice> = { index: 0, of: 1, n: 1 };

const Common = {
  /** Older coordinators said nothing of replies with several. */
  choice: Choice.default(ONLY_CHOICE),
  created: z.number().int(),
  keepMs: z.number().int().positive(),
  /** Older coordinators did not say it. */
  tier: z.enum(['default', 'flex', 'priority']).default('default'),
};

/** Older coordinators told none apart, and their events are to come out again as they were. */
const Thoughts = z.boolean().default(false);

const Shown = z.union([
  z.strictObject({
    ...Common,
    kind: z.literal('chat').default('chat'),
    id: z.string().regex(/^chatcmpl-[\w-]{1,80}$/),
    withUsage: z.boolean(),
    calls: z.boolean(),
    logprobs: z.boolean(),
    thoughts: Thoughts,
  }),
  z.strictObject({
    ...Common,
    kind: z.literal('text'),
    id: z.string().regex(/^cmpl-[\w-]{1,80}$/),
    withUsage: z.boolean(),
    logprobs: z.boolean(),
    echo: z.string(),
  }),
  z.strictObject({
    ...Common,
    kind: z.literal('response'),
    id: z.string().regex(/^resp_\w{1,80}$/),
    calls: z.boolean(),
    thoughts: Thoughts,
    echo: z.record(z.string(), z.unknown()),
    // Older coordinators knew none of these.
    namespaces: z.record(z.string(), z.string()).default({}),
    encodesThoughts: z.boolean().default(false),
    summarises: z.boolean().default(false),
  }),
]);
export type Shown = z.infer<typeof Shown>;

/** Null for what no door said. */
export function parseShown(text: string): Shown | null {
  return Shown.safeParse(JSON.parse(text)).data ?? null;
}

/** The events of a choice, in the order of these calls; the last two are those of the whole reply. */
export interface AnswerEvents {
  begin(): string;
  text(text: string, logprobs: readonly TokenLogprob[]): string;
  finished(reason: 'stop' | 'length'): string;
  end(usage: ReplyUsage): string;
  failed(error: OpenAiErrorReply): string;
}

export function eventsOf(shown: Shown, model: string): AnswerEvents {
  const { id, created, tier, choice: { index } } = shown; // prettier-ignore
  const head: ChatHead = { id, created, model, tier };
  if (shown.kind === 'response') {
    const { echo, namespaces, encodesThoughts, summarises } = shown;
    const writer = new ResponseWriter(
      { ...head, echo, namespaces, encodesThoughts, summarises },
      { kinds: shown, unique: id.slice('resp_'.length) },
    );
    return {
      begin: () => writer.begin(),
      text: (text) => writer.text(text),
      finished: (reason) => writer.finished(reason),
      end: (usage) => writer.end(usage),
      failed: ({ body }) => writer.failed(body.error),
    };
  }
  const { withUsage } = shown;
  const choice =
    shown.kind === 'chat'
      ? new ChoiceStream(head, index, { reading: readingOf(id, shown)(index), withUsage })
      : new TextStream(head, index, { logprobs: shown.logprobs, echo: shown.echo, withUsage });
  const usageOfAll = shown.kind === 'chat' ? usageEvent : textUsageEvent;
  return {
    begin: () => choice.begin(),
    text: (text, logprobs) => choice.text(text, logprobs),
    finished: (reason) => choice.finished(reason),
    end: (usage) => (withUsage ? usageOfAll(head, usageOf(usage)) : '') + SSE_DONE,
    failed: ({ body }) => sseEvent(body),
  };
}

/** Ids of calls come from the answer's own, so that they are the same again. */
export function readingOf(id: string, { calls, logprobs, thoughts }: Omit<ChoiceReading, 'callId'>): (index: number) => ChoiceReading {
  const callId = (index: number, n: number): string =>
    `call_${id.slice('chatcmpl-'.length).replaceAll('-', '').slice(0, 20)}_${index}_${n}`;
  return (index) => ({ calls, logprobs, thoughts, callId: (n) => callId(index, n) });
}
