import { followLinks } from '#contract/data/input-links.ts';
import { STAND_INS } from '#contract/environments/capture.ts';
import { belongsToMachine, isSystemPath } from '#contract/environments/machine-paths.ts';

import type { CapturedLayers } from '../captured-layers.ts';
import { leadsToUser } from './outer-writes.ts';

interface SharedLinks {
  /** By the path of each link: where it ends. What a command writes there is its output, under the link's path. */
  readonly ends: ReadonlyMap<string, string>;
  readonly targetOf: (link: string) => string | undefined;
  readonly realOf: (location: string) => string | undefined;
}

/** The links of a job's working directory that lead to its user's files elsewhere, such as `out -> /scratch/ana/out`. */
export function sharedLinksOf({ links, plan, view: { workdir, home } }: CapturedLayers): SharedLinks {
  const targets = new Map(
    links.entries.flatMap((entry) =>
      entry.type === 'link' && entry.target !== STAND_INS ? [[`${workdir}/${entry.path}`, entry.target]] : [],
    ),
  );
  function targetOf(step: string): string | undefined {
    const entry = plan.entries.get(step.slice(1));
    return targets.get(step) ?? (entry?.kind === 'link' ? entry.target : undefined);
  }
  const realOf = (location: string): string | undefined => followLinks(location, targetOf);
  const isOfUser = (end: string): boolean =>
    end !== '/' &&
    !leadsToUser([end], workdir) &&
    !leadsToUser([workdir, home, '/tmp'], end) &&
    !isSystemPath(end) &&
    !belongsToMachine(end);
  const ends = Array.from(targets.keys(), (link) => [link, realOf(link) ?? '/'] as const);
  return { ends: new Map(ends.filter(([, end]) => isOfUser(end))), targetOf, realOf };
}
