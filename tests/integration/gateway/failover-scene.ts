import { mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';

import OpenAI, { APIError } from 'openai';
import { onTestFinished } from 'vitest';

import { startAgent } from '#agent/agent.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { type GridInTime, startGridInTime } from '#tests/support/grid-in-time.ts';
import { type Asked, type ScriptedAgent, type ScriptedAgentOptions, startScriptedAgent } from '#tests/support/scripted-agent.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** The grid and clients for FailoverBench: the official client, real endpoints and real links. Only engines and time are test doubles. */

export const MODEL = 'm';
/** The completion for every request, one string per token. */
export const ANSWER = ['one', ' two', ' three', ' four', ' five', ' six'];
export const WHOLE = ANSWER.join('');
/** A longer wait for the end counts as a hang. */
const HANG_MS = 600_000;
/** The name that an agent gives to the model of an upstream. */
const FILE = sha256Hex(new TextEncoder().encode(`upstream:${MODEL}`));

/** What an agent does with a request. */
export type Act = (asked: Asked, agent: ScriptedAgent) => void;

/** What a client has at the end. */
export interface Got {
  readonly text: string;
  readonly finish: string | null;
  readonly usage: OpenAI.CompletionUsage | null;
  readonly error: APIError | null;
  /** How long it took. */
  readonly ms: number;
}

export interface Scene {
  readonly grid: GridInTime;
  /** The agents that were asked, in order, and when. */
  readonly tried: { readonly name: string; readonly at: number; readonly asked: Asked }[];
  /** An agent. Each request runs the next act, whichever agent gets it. The last act repeats. */
  readonly join: (name: string, options?: Pick<ScriptedAgentOptions, 'loads' | 'contextSize'>) => Promise<ScriptedAgent>;
  /** An agent that serves an upstream with this chat handler, and these fields in its list of models. */
  readonly joinUpstream: (chat: Reply, card?: object) => Promise<{ readonly device: string; readonly calls: () => number }>;
  /** Streams a completion to its end, however long that takes. */
  readonly ask: () => Promise<Got>;
  /** The total usage that was charged. */
  readonly usage: () => Promise<{ requests: number; completionTokens: number }>;
}

export async function startScene(acts: readonly Act[]): Promise<Scene> {
  // First, so that it is removed after the agents have stopped.
  const states = await temporaryFolder('upstream');
  const grid = await startGridInTime();
  const leaving: (() => Promise<void>)[] = [];
  onTestFinished(async () => {
    await Promise.all(leaving.map((leave) => leave()));
    await grid.end();
  });
  const { host, url } = grid;
  const openai = new OpenAI({ baseURL: `${url}/v1`, apiKey: grid.key, maxRetries: 0 });
  const tried: Scene['tried'] = [];

  async function read(): Promise<Omit<Got, 'ms'>> {
    const got = { text: '', finish: null as string | null, usage: null as OpenAI.CompletionUsage | null };
    try {
      const messages = [{ role: 'user' as const, content: 'count' }];
      const options = { model: MODEL, messages, max_tokens: ANSWER.length, stream_options: { include_usage: true } };
      for await (const { choices, usage } of await openai.chat.completions.create({ ...options, stream: true })) {
        got.text += choices[0]?.delta.content ?? '';
        got.finish = choices[0]?.finish_reason ?? got.finish;
        got.usage = usage ?? got.usage;
      }
      return { ...got, error: null };
    } catch (error) {
      if (!(error instanceof APIError)) throw error;
      return { ...got, error };
    }
  }

  return {
    grid,
    tried,
    async join(name, options = {}) {
      const agent = await startScriptedAgent({
        ...options,
        url, name, host, model: MODEL, sha256: FILE, token: await grid.newToken(),
        script(asked) {
          const act = acts[tried.length] ?? acts.at(-1);
          tried.push({ name, at: host.clock.now(), asked });
          act?.(asked, agent);
        },
      }); // prettier-ignore
      leaving.push(() => agent.close());
      return agent;
    },
    async joinUpstream(chat, card) {
      const server = await scriptedHttp({ '/v1/models': json({ data: [{ id: MODEL, ...card }] }), '/v1/chat/completions': chat });
      const connected = Promise.withResolvers<void>();
      const agent = await startAgent({
systemRoot: process.env['CORPGRID_SYSTEM_ROOT'],
        url, host, token: await grid.newToken(), name: 'upstream', stateFolder: await mkdtemp(join(states, 'agent-')),
        upstreams: [`${server.url}/v1`], slots: 0, models: [], gpu: 'off', modelsDiskBytes: 0, contextSize: 4_096, sequences: 4,
        version: 'in time', whileInUse: true, log: grid.agentLog, onRefused: connected.reject, onState: () => connected.resolve(), onFailed: connected.reject,
      }); // prettier-ignore
      leaving.push(() => agent.stop());
      await connected.promise;
      return { device: agent.device, calls: () => server.calls.filter(({ path }) => path.endsWith('completions')).length };
    },
    async ask() {
      const began = host.clock.now();
      const got = await host.hurry(read(), HANG_MS);
      return { ...got, ms: host.clock.now() - began };
    },
    async usage() {
      await host.pass(2_000);
      const [sum] = await grid.store.usageSums({ tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
      return { requests: sum?.requests ?? 0, completionTokens: sum?.completionTokens ?? 0 };
    },
  };
}

/** The next tokens of the completion, from the requested position. */
export function say(asked: Asked, count = ANSWER.length): void {
  const { message } = asked;
  const at = message.type === 'generate' ? (message.resume?.tokens.length ?? 0) : 0;
  const texts = ANSWER.slice(at, at + count);
  if (texts.length > 0) asked.tokens(texts);
}

/** Sends the rest of the completion. */
export const answers: Act = (asked) => {
  say(asked);
  asked.end({ outcome: 'length' });
};

type Code = NonNullable<NonNullable<Parameters<Asked['end']>[0]>['code']>;

/** Sends some tokens, if any, and fails. */
export const fails =
  (
    code: Code,
    { after = 0, retryable = true, ...more }: { after?: number; retryable?: boolean; reason?: string; retryAfterMs?: number } = {},
  ): Act =>
  (asked) => {
    say(asked, after);
    asked.end({ outcome: 'failed', code, retryable, reason: code, ...more });
  };

/** Sends some tokens, if any, and disappears with its machine. */
export const leaves =
  (after = 0): Act =>
  (asked, agent) => {
    say(asked, after);
    void agent.close();
  };
