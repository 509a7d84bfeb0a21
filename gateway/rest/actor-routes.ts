import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { summarizeActors } from './summarize-actors.ts';

const ASK = { timeoutMs: 2_000 };

/** The actors of the coordinator that serves the request. For administrators only, because they show the data of all tenants. */
export function actorRoutes(serve: Serve, { actors, recentCrashes }: GatewayArgs): void {
  serve('GET /api/actors', () => ({ tree: actors.inspect(), accounting: actors.accounting(), deadLetters: actors.deadLetters() }));

  serve('GET /api/actors/summary', ({ query: filter }) => {
    const deadLetters = Object.values(actors.deadLetters().counts).reduce((sum, count) => sum + count, 0);
    return { ...summarizeActors(actors.inspect(), filter), crashes: recentCrashes(), deadLetters };
  });

  serve('GET /api/actors/examine', ({ query: { path } }) => {
    const found = actors.find(path);
    if (found === undefined) {
      throw new GridError('NOT_FOUND', `there is no actor ${path} on this coordinator`, {
        path: 'path',
        fix: '`corpgrid actors` lists them',
      });
    }
    return actors.examine(found, ASK);
  });
}
