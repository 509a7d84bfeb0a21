import type { ImageInput } from '#contract/inference/chat-image.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import type { ModelKind } from '#contract/inference/model-kind.ts';
import type { SamplingDefaults } from '#contract/inference/model-settings.ts';

import type { EndpointCall } from './intake.ts';
import type { ReplyUsage } from './reply.ts';
import type { Tier } from './tier.ts';

/**
 * The wire format of one completion endpoint. A dialect parses requests, renders the core's events and formats errors. The core
 * (`completion.ts`) does the rest: rate limits, generation, usage, cancellation, slow readers and resumable streams.
 */
export interface Dialect<Parsed extends WholeCompletion = Completion> {
  /** The field of a request body that holds its sampling values. Default: they are at the top level. */
  readonly samplingField?: string;
  /** @throws GridError for an invalid request */
  parse(call: EndpointCall, defaults: RequestDefaults): Parsed;
  /** Formats any thrown value, including the typed errors of `errors.ts` and `RateLimited`. Must not reveal the details of a defect. */
  formatError(error: unknown, requestId: string): HttpReply;
}

export interface RequestDefaults {
  /** The time of the request, in seconds since 1970. */
  readonly created: number;
  /** Draws the seed for a request that has none. */
  readonly newSeed: () => number;
  /** The SHA-256 that identifies the weights of the model that the request names, if that model exists. */
  readonly modelHash?: string | undefined;
  readonly kind?: ModelKind | undefined;
  /** The model answers in place of the one that the client named. */
  readonly isFallback?: boolean;
  /** Whether that model can read images. */
  readonly images?: ImageInput | undefined;
  /** The model's values for sampling fields that the request leaves out. The core applies them; a dialect only reports them. */
  readonly sampling?: SamplingDefaults;
}

export interface HttpReply {
  readonly status: number;
  readonly body: object;
  /** The error that the body reports. */
  readonly cause?: unknown;
}

/** A parsed request, with the renderers for its response. */
export interface Completion {
  /** The id that the client sees. It also names a resumable stream. */
  readonly id: string;
  readonly model: string;
  /** One request per prompt. */
  readonly requests: readonly GenerationRequest[];
  /** Choices per prompt. Choice `index` answers prompt `floor(index / n)`. */
  readonly n: number;
  /** The number of devices that must agree on each choice. */
  readonly quorum: number;
  readonly tier: Tier;
  readonly stream: boolean;
  /** Default: server-sent events. */
  readonly framing?: Framing;
  /** A conversation that exceeds the context loses its oldest messages instead of being refused (see fit-conversation.ts). */
  readonly dropsOldMessages?: boolean;
  /** The value whose JSON size estimates the prompt tokens for rate limits. Default: the request body. */
  readonly prompt?: unknown;
  /** The request fields that have no effect, as paths such as `messages[].id`. The core lists them in `x-corpgrid-ignored`. */
  readonly ignored?: readonly string[];
  /** The schema keywords that the grammar does not enforce exactly, as `narrowed=KEYWORD`, or for tools `unenforced=KEYWORD`. */
  readonly schemaNotes?: readonly string[] | undefined;
  /** If set, the first text of each choice is its prompt, with the log-probabilities of its tokens (see scored-reply.ts). */
  readonly scoring?: PromptScoring | undefined;
  /** Called once for a request that is not streamed. */
  renderBody(): BodyRenderer;
  /** Called once per choice of a streamed request. */
  renderEvents(index: number): EventRenderer;
  /** Serializes what a `StreamResumer` on another coordinator needs to render the same events for a choice. Without it a stream is not resumable. */
  readonly resumeState?: (index: number, keepMs: number) => string;
}

export type Framing = 'server-sent-events' | 'json-lines';

export interface PromptScoring {
  /** False: the choices have only their prompts. */
  readonly generates: boolean;
}

/** What an endpoint without streams parses. */
export type WholeCompletion = Omit<Completion, 'id' | 'stream' | 'renderEvents' | 'resumeState'>;

/** Collects all choices into one response body. Choices interleave; for each, `finished` comes last. */
export interface BodyRenderer {
  /** A replica has taken a choice. */
  started?(): void;
  text(index: number, text: string, logprobs: readonly TokenLogprob[]): void;
  finished(index: number, reason: 'stop' | 'length'): void;
  body(usage: ReplyUsage): object;
}

/**
 * Renders one choice as events, in the order of these methods; an empty string is no event. The core calls `end` or `failed`
 * on one choice only, for the whole response. Equal calls must give equal events, because a resumed stream is rendered again from its start.
 */
export interface EventRenderer {
  begin(): string;
  /** As in `BodyRenderer`. */
  started?(): void;
  /** Receives the length of the prompt, if the device reports it before the first text. It must not change the number of events. */
  prompt?(tokens: number): void;
  text(text: string, logprobs: readonly TokenLogprob[]): string;
  finished(reason: 'stop' | 'length'): string;
  end(usage: ReplyUsage): string;
  failed(error: unknown): string;
  /**
   * An event for a stream that has been silent, for clients whose timeout ignores comments. It may come at any time after `begin`, is not
   * part of a resumable stream, and must not change the later events.
   */
  keepAlive?(): string;
}

/** One choice of a stream that another coordinator started. */
export interface ResumedChoice {
  readonly id: string;
  readonly tier: Tier;
  readonly keepMs: number;
  /** The choice's position, the number of all choices, and the number of choices per prompt. */
  readonly choice: { readonly index: number; readonly of: number; readonly n: number };
  readonly events: EventRenderer;
}

/** Reads the result of `Completion.resumeState`. Returns null for the state of another dialect. */
export type StreamResumer = (state: string, model: string) => ResumedChoice | null;
