import { readlinkSync } from 'node:fs';

import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { followLinks } from '#contract/data/input-links.ts';
import { STAND_INS } from '#contract/environments/capture.ts';
import { belongsToMachine, isSystemPath } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';

import type { CapturedLayers } from '../captured-layers.ts';
import { leadsToUser } from './outer-writes.ts';

interface Links {
  readonly targetOf: (link: string) => string | undefined;
  readonly realOf: (location: string) => string | undefined;
}

interface SharedLinks extends Links {
  /** By the path of each link: where it ends. What a command writes there is its output, under the link's path. */
  readonly ends: ReadonlyMap<string, string>;
}

/** @param over knows the links that replace or add to the job's files outside the working directory */
function linksOver({ plan }: CapturedLayers, over: Links['targetOf']): Links {
  function targetOf(step: string): string | undefined {
    const entry = plan.entries.get(step.slice(1));
    return over(step) ?? (entry?.kind === 'link' ? entry.target : undefined);
  }
  return { targetOf, realOf: (location) => followLinks(location, targetOf) };
}

/** The links of a sandbox as its command has left them. */
export function presentLinksOf({ workdir, outside }: TreeFiles, captured: CapturedLayers): Links {
  const seenAs = captured.view.workdir;
  const onDisk = (step: string): string => (leadsToUser([step], seenAs) ? workdir + step.slice(seenAs.length) : `${outside}${step}`);
  return linksOver(captured, (step) => ifPossible(() => readlinkSync(onDisk(step))));
}

/** The links of a job's working directory that lead to its user's files elsewhere, such as `out -> /scratch/ana/out`. */
export function sharedLinksOf(captured: CapturedLayers): SharedLinks {
  const { workdir, home } = captured.view;
  const targets = new Map(
    captured.links.entries.flatMap((entry) =>
      entry.type === 'link' && entry.target !== STAND_INS ? [[`${workdir}/${entry.path}`, entry.target]] : [],
    ),
  );
  const links = linksOver(captured, (step) => targets.get(step));
  const isOfUser = (end: string): boolean =>
    end !== '/' &&
    !leadsToUser([end], workdir) &&
    !leadsToUser([workdir, home, '/tmp'], end) &&
    !isSystemPath(end) &&
    !belongsToMachine(end);
  const ends = Array.from(targets.keys(), (link) => [link, links.realOf(link) ?? '/'] as const);
  return { ...links, ends: new Map(ends.filter(([, end]) => isOfUser(end))) };
}
