import type { FastifyInstance } from 'fastify';

import { sizeText } from '#contract/data/size-text.ts';
import { CLIENT_JSON, withExactNumbers } from '#contract/inference/exact-json.ts';
import { isTextTooDeep, MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/** Limits of requests (docs/reference/limits.md). */

/** A JSON body or a socket.io message. A submission with 20,000 inputs fits. */
export const MAX_JSON_BYTES = 8 * MIB;
/** A larger body is read only after its key was checked. An enrolment, which has no key, is smaller. */
export const MAX_UNAUTHENTICATED_BYTES = 64 * 1024;
/** All large bodies that are in memory at once. */
export const MAX_BUFFERED_BODY_BYTES = 1024 * MIB;

export function tooDeep(): GridError {
  return new GridError('BAD_REQUEST', `the JSON is nested deeper than the limit of ${MAX_JSON_DEPTH} levels`, {
    fix: 'flatten it; a schema can use $defs and $ref',
  });
}

export function bodyTooLarge(limit: number): GridError {
  return new GridError('TOO_LARGE', `the request body is larger than the limit of ${sizeText(limit)}`);
}

/** What becomes of a body with `__proto__` or `constructor.prototype`. */
type ReservedKeys = 'error' | 'ignore';

function parseAsJson(app: FastifyInstance, contentType: string, exactFields?: RegExp, reservedKeys: ReservedKeys = 'error'): void {
  const parse = app.getDefaultJsonParser(reservedKeys, reservedKeys);
  app.addContentTypeParser<string>(contentType, { parseAs: 'string' }, (request, body, done) => {
    // Some clients declare JSON and send no body.
    if (body === '') return done(null, undefined);
    // A route that accepts large files does not accept JSON of that size.
    if (body.length > MAX_JSON_BYTES) return done(bodyTooLarge(MAX_JSON_BYTES));
    // Parsed, nested brackets take fifty times their size.
    if (isTextTooDeep(body)) return done(tooDeep());
    return parse(request, body, (error, value: unknown) => {
      done(error, exactFields && error === null ? withExactNumbers(value, body, exactFields) : value);
    });
  });
}

/**
 * Lets the routes of a scope accept JSON with the content type that `curl -d` or `fetch` sets by default, or with none. The numbers in
 * `exactFields`, by default schemas and tool calls, keep their digits.
 */
export function acceptModelJson(scope: FastifyInstance, exactFields = CLIENT_JSON, reservedKeys?: ReservedKeys): void {
  scope.removeContentTypeParser(['text/plain', 'application/json']);
  for (const contentType of ['application/json', '*']) parseAsJson(scope, contentType, exactFields, reservedKeys);
}

/** Parses JSON bodies within the limits, and makes Fastify's own refusal of a large body name its limit. */
export function limitBodies(app: FastifyInstance): void {
  parseAsJson(app, 'application/json');
  app.addHook('onError', (request, _reply, error, done) => {
    if (error.code === 'FST_ERR_CTP_BODY_TOO_LARGE') error.message = bodyTooLarge(request.routeOptions.bodyLimit).message;
    done();
  });
}
