import type { z } from 'zod';

import type { Role } from '../api/access.ts';
import type { ActKind } from '../api/audit-acts.ts';

/** The usual values of `roles`, each named after the weakest role that it admits. */
export const ADMINS: readonly Role[] = ['admin'];
export const SUBMITTERS: readonly Role[] = [...ADMINS, 'submitter'];
export const VIEWERS: readonly Role[] = [...SUBMITTERS, 'viewer'];
export const AUDITORS: readonly Role[] = [...VIEWERS, 'auditor'];
export const AUTOSCALERS: readonly Role[] = [...ADMINS, 'autoscaler'];
export const MODEL_USERS: readonly Role[] = [...SUBMITTERS, 'inference'];
export const MODEL_VIEWERS: readonly Role[] = [...MODEL_USERS, 'viewer'];
/** The route ignores an API key: it is public, or its handler checks a token or a signature. */
export const NO_KEY = null;

export const JSON_TYPE = 'application/json';
export const BINARY = 'application/octet-stream';

/** Who may perform an action, and how the audit log describes it. */
export interface Action {
  readonly roles: readonly Role[] | typeof NO_KEY;
  /**
   * The phrase starts with its verb as `infinitive/past`. `{…}` stands for the name of the target, and says where to look it up: a `job`,
   * `device` or `key`; `created` for the name in the event that created it; `hash`; or the `target` itself. A `step` only prepares or
   * completes another act, and is shown if it fails.
   *
   * With `false` the action is not recorded: it changes nothing, or it is one of many requests between two recorded ones.
   */
  readonly audit?: readonly [kind: ActKind, phrase: `${string}/${string} ${string}`, step?: 'step'] | false;
  /**
   * By default, the action is documented: it serves clients of the coordinator's level, and those that state none. One without a key serves
   * every level, as does `any level`. With `same level`, only CorpGrid's own clients can use it, and the manual and OpenAPI leave it out.
   */
  readonly clients?: 'same level' | 'any level';
}

/**
 * What a request does with a job, which decides who may send it. The tenant sees a `summary`. `read` is for the owner, admins and viewers,
 * and so is `results`, except that viewers get none of a job with secrets. `change` is for the owner and admins.
 */
export type JobUse = 'summary' | 'read' | 'results' | 'change';

/** The declaration of one HTTP route (docs/internals/extending.md). */
export interface Route extends Action {
  /** The `operationId`. Generated clients name their methods after it, so it must not change. */
  readonly id: string;
  readonly summary: string;
  readonly description?: string;
  readonly params?: z.ZodObject;
  /** For a route below `/api/jobs/:id`. Default: `read` for a GET, and otherwise `change`. */
  readonly jobUse?: JobUse;
  /** The name of the path parameter that a `*` stands for. */
  readonly wildcard?: string;
  readonly query?: z.ZodObject;
  /** A JSON body. A request without one is parsed as `{}`. */
  readonly body?: z.ZodType;
  /** The error code for an invalid body. Default: `BAD_REQUEST`. */
  readonly bodyError?: 'BAD_SPEC';
  /** The handler gets `query` and `body` unparsed, because its errors are those of another vendor's API. */
  readonly unparsed?: true;
  /** A body that is not JSON: its JSON Schema by media type. */
  readonly upload?: Readonly<Record<string, object>>;
  /** The body is never held in memory: the handler reads it from `request.raw`. */
  readonly streamed?: true;
  /** The status of a success. Default: 200. */
  readonly status?: number;
  /** The schema of a JSON response, `json<T>()`, or the media types of the response. Default: JSON of any type. */
  readonly response?: z.ZodType | readonly string[];
  /** A token may replace the key, so the handler authenticates the caller. */
  readonly acceptsToken?: true;
  /** The route trusts the cached API key. Other routes that write read the key from the database again. */
  readonly usesCachedKey?: true;
  /** A request that repeats the `Idempotency-Key` of an earlier one gets its response (gateway/http/repeated-requests.ts). */
  readonly takesIdempotencyKey?: true;
  /** A coordinator on standby serves it too, so that an operator can find the cause. */
  readonly onStandby?: true;
}

/** Declarations by method and path. A route that is no GET must say whether it is audited. */
export interface Routes {
  readonly [name: `GET /${string}`]: Route & { readonly audit?: never };
  readonly [name: `${'POST' | 'PUT' | 'PATCH' | 'DELETE' | 'OPTIONS'} /${string}`]: Route & Required<Pick<Action, 'audit'>>;
}

/** `type` exists only for the type checker. */
export type Json<T> = readonly [typeof JSON_TYPE] & { readonly type?: T };

/** A JSON response that has a type and no schema. OpenAPI states only its media type. */
export function json<T>(): Json<T> {
  return [JSON_TYPE];
}

/** The type of a route's JSON response. */
export type ResponseOf<R> = R extends { response: z.ZodType<infer T> } ? T : R extends { response: Json<infer T> } ? T : unknown;

/** What may be sent as a `T`: JSON does not distinguish read-only values. */
export type Sendable<T> = T extends object ? { readonly [Field in keyof T]: Sendable<T[Field]> } : T;

/** The names of the parameters in a path. */
export type ParamsIn<Path> = Path extends `${infer Head}/${infer Rest}`
  ? ParamsIn<Head> | ParamsIn<Rest>
  : Path extends `:${infer Name}`
    ? Name
    : Extract<Path, '*'>;

/** The routes of all tags in one table. */
export type Merged<Tags> = { [Tag in keyof Tags]: (routes: Tags[Tag]) => void }[keyof Tags] extends (all: infer All) => void ? All : never;
