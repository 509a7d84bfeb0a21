import { type GenerationNote, openNote } from '#actors/generation/generation-note.ts';
import type { Revive } from '#actors/generation/revive.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { GridError } from '#runtime/errors.ts';

import type { EventRenderer, ResumedChoice, StreamResumer } from './dialect.ts';
import { AGENTS_BACK_MS, type KeptStream, type KeptStreams } from './kept-streams.ts';
import { type OpenReply, openReply } from './reply.ts';
import { waitingAs } from './tier.ts';

/**
 * Restores the resumable streams of a lost coordinator. An agent that still has a choice returns the signed note that the lost coordinator
 * left with it (generation-note.ts), from which the same events are rendered with the same ids, so that clients resume where they stopped.
 * The choices of a reply may come from several agents.
 *
 * An agent may also have switched coordinators while the first one is alive and continues the reply elsewhere. The copy here is then
 * dropped, unless its client has moved here too.
 */

type Generations = Pick<GatewayArgs, 'revive' | 'lives' | 'models' | 'services' | 'host'>;

/** The time in which a client that lost its coordinator, as the agent did, reconnects to another one. */
const CLIENT_RECONNECT_MS = 3_000;

/** A reply with the choices that have been recovered so far. */
interface Revived {
  readonly reply: OpenReply;
  readonly kept: KeptStream;
  readonly choices: Map<number, EventRenderer>;
  /** Stops waiting for further choices. */
  readonly complete: () => void;
}

export function reviver({ revive, lives, models, services, host }: Generations, streams: KeptStreams, resume: StreamResumer): Revive {
  const incomplete = new Map<string, Revived>();

  function open(
    { id, keepMs, choice }: ResumedChoice,
    { apiKey, coordinator }: GenerationNote,
    request: GenerationRequest,
  ): Revived | null {
    const kept = streams.keep(id, apiKey, { keepMs, choices: choice.of });
    if (kept === null) return null;
    const choices: Revived['choices'] = new Map();
    const reply = openReply({
      choices: choice.of,
      n: choice.n,
      request,
      sink: {
        started() {},
        text: (index, text, logprobs) => void kept.append(choices.get(index)?.text(text, logprobs) ?? '', index),
        finished: (index, reason) => void kept.append(choices.get(index)?.finished(reason) ?? '', index),
      },
      refused: ({ reason }) => new GridError('BAD_REQUEST', reason),
    });
    kept.cancelGenerations = () => reply.cancel();
    const late = host.scheduler.after(AGENTS_BACK_MS, () => {
      complete();
      const lost = new GridError('UNREACHABLE', 'The device that was generating a choice was lost.', { fix: 'Send the request again.' });
      for (let index = 0; index < choice.of; index++) if (!choices.has(index)) reply.sinkOf(index).failed(lost);
    });
    const complete = (): void => {
      late.cancel();
      incomplete.delete(id);
    };
    const timer = host.scheduler.after(CLIENT_RECONNECT_MS, () => {
      if (coordinator === undefined || kept.listeners > 0 || !lives(coordinator)) return;
      services.log.info({ id, coordinator }, 'stream left to the coordinator that began it');
      streams.forget(id);
    });
    void reply.over.then((end) => {
      timer.cancel();
      complete();
      const [events] = choices.values();
      if (events !== undefined) kept.append(end.ok ? events.end(end.usage) : events.failed(end.error));
      kept.end();
    });
    const revived = { reply, kept, choices, complete };
    incomplete.set(id, revived);
    streams.detached(id);
    return revived;
  }

  return ({ message, device, ref, allows }) => {
    const note = openNote(services.key.publicKey, message);
    const resumed = note && resume(note.shown, note.model);
    if (note === null || resumed === null || !allows(note)) return null;
    const { id, tier, choice, events } = resumed;
    const known = incomplete.get(id) ?? open(resumed, note, message.request);
    if (known === null || known.choices.has(choice.index)) return null;
    const { reply, kept, choices, complete } = known;
    const { tenant, pools, apiKey, generation, model } = note;
    choices.set(choice.index, events);
    if (choices.size === choice.of) complete();
    kept.append(events.begin(), choice.index);
    const owner = revive({
      generation,
      model,
      models,
      work: { request: withoutAnswer(message.request) },
      usage: { tenant, apiKey },
      pools,
      deviceLimits: note.deviceLimits,
      modelScopes: [model],
      sharesPrompt: choice.index % choice.n > 0,
      ...waitingAs(tier),
      sink: reply.sinkOf(choice.index),
      shown: note.shown,
      revived: { device, ref, note },
    });
    reply.begun(owner);
    services.log.info({ generation, model, device }, 'stream resumed');
    return { owner, scope: { tenant, pools } };
  };
}

function withoutAnswer<T extends { resume?: unknown }>({ resume: _resume, ...request }: T): Omit<T, 'resume'> {
  return request;
}
