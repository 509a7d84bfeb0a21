import type { Answer, JobSummary } from '#contract/api/live.ts';
import type { Submission } from '#contract/jobs/job-spec.ts';
import { LEVEL } from '#contract/level.ts';
import { GridError } from '#runtime/errors.ts';
import { pinnedAgent } from '#runtime/net/pinned.ts';

import { errorOfProblem } from './problem.ts';

const TIMEOUT_MS = 60_000;

/** Sends socket.io's `submit` event over a connection of its own. Throws the same errors as a submission over HTTP. */
export async function submitOverSocket(url: string, key: string, submission: Submission): Promise<JobSummary> {
  const { io } = await import('socket.io-client');
  // socket.io passes the agent on to `ws`, but declares it as a string or a boolean.
  const pinned: object = { agent: pinnedAgent(new URL(url)) };
  const socket = io(url, {
    ...pinned,
    auth: { key, level: LEVEL },
    extraHeaders: { 'user-agent': 'corpgrid-sdk' },
    transports: ['websocket'],
    reconnection: false,
    forceNew: true,
  });
  const unreachable = (cause: unknown): GridError =>
    new GridError('UNREACHABLE', `the grid at ${url} did not acknowledge the job over socket.io`, {
      fix: `check that WebSocket connections reach the grid, and whether job ${submission.id} was created`,
      cause,
    });
  try {
    const answer = await new Promise<Answer<JobSummary>>((resolve, reject) => {
      socket.once('connect_error', (error) => reject(errorOfProblem('data' in error ? error.data : null, url) ?? unreachable(error)));
      socket.timeout(TIMEOUT_MS).emit('submit', submission, (error: unknown, acknowledged: Answer<JobSummary>) => {
        if (error === null) resolve(acknowledged);
        else reject(unreachable(error));
      });
    });
    if (answer.ok) return answer.value;
    throw errorOfProblem(answer.error, url) ?? unreachable(answer.error);
  } finally {
    socket.close();
  }
}
