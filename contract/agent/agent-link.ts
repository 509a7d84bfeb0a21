/**
 * All messages between a coordinator and an agent. The link (runtime/link) provides ordering, resumption and authentication. Both ends
 * parse what they receive, and an invalid message ends the session.
 */

export * from './link/commands.ts';
export * from './link/hello.ts';
export * from './link/reports.ts';
