import type { FastifyReply } from 'fastify';

import type { ProblemJson } from '#contract/api/live.ts';
import type { Host } from '#runtime/actor/host.ts';
import { ERRORS, type ErrorCode } from '#runtime/errors.ts';

import { EventStream } from '../inference/event-stream.ts';

export const event = (name: string, json: string): string => `event: ${name}\ndata: ${json}\n\n`;

/** A response of server-sent events about an entity. It fails with a problem document, which is the event `error` once the stream has begun. */
export function entityEvents(host: Host, reply: FastifyReply, onLeft: () => void): EventStream {
  return new EventStream({
    framing: 'server-sent-events',
    host,
    reply,
    headers: {},
    prologue: [],
    kept: undefined,
    onLeft,
    errorReply: (problem) => ({ status: ERRORS[(problem as ProblemJson).code as ErrorCode].status, body: problem as ProblemJson }),
    errorEvent: (problem) => event('error', JSON.stringify(problem)),
    keepAliveEvent: () => undefined,
  });
}
