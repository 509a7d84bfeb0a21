import { LEVEL, LEVEL_HEADER } from '#contract/level.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';

import { type Finding, ok, runCheck, warn, type Verdict } from './finding.ts';
import { rateSkew } from './thresholds.ts';

/** Checks the grid that this machine's commands and agents connect to. */
export async function checkGrid(url: string): Promise<readonly [grid: Verdict, clock: Verdict]> {
  const before = Date.now();
  let response: Response;
  try {
    response = await pinnedFetch(new URL('/healthz', url), { signal: AbortSignal.timeout(5_000) });
    await response.body?.cancel();
  } catch (error) {
    const tls = tlsProblem(error, url);
    const none = warn(
      tls?.message ?? `nothing answers at ${url}`,
      tls?.fix ?? 'start it with `corpgrid up` or `npm start`, or give its URL with --url or CORPGRID_URL',
    );
    return [none, ok('there is no grid to compare with')];
  }
  const after = Date.now();
  const date = Date.parse(response.headers.get('date') ?? '');
  // The header is truncated to whole seconds.
  const clock = Number.isNaN(date)
    ? ok('the grid does not report its time')
    : rateSkew('the grid', date + 500 - (before + after) / 2, 500 + (after - before) / 2);
  return [rateAnswer(url, response), clock];
}

function rateAnswer(url: string, response: Response): Verdict {
  if (!response.ok) return warn(`${url} answers with ${response.status}`, 'check that --url points to a CorpGrid coordinator');
  const level = Number(response.headers.get(LEVEL_HEADER));
  if (level === LEVEL) return ok(`${url} answers`);
  if (level < LEVEL) return warn(`the coordinator at ${url} is older than this installation`, 'upgrade the coordinator');
  return warn(
    `this installation is outdated, so ${url} gives its agent no work`,
    'an admin runs `corpgrid update`; `corpgrid devices` prints the command for each machine',
  );
}

/** Two findings for each coordinator: whether it answers, and its clock. */
export function checkGrids(urls: readonly string[]): Promise<Finding[]> {
  const grids = urls.map((url) => checkGrid(url));
  return Promise.all(
    grids.flatMap((grid) => [runCheck('grid', async () => (await grid)[0]), runCheck('grid clock', async () => (await grid)[1])]),
  );
}
