import type { Person } from '#contract/api/person.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';
import type { JobLimitMethods } from '#store/rules/job-limits.ts';
import type { JobRow } from '#store/rows.ts';

/** @throws GridError BAD_SPEC if a counted resource does not exist, or is too small for one shard */
export async function checkUses(store: JobLimitMethods, { resources }: JobSpec): Promise<void> {
  if (resources?.uses === undefined) return;
  const counts = await store.countedResources();
  for (const [name, amount] of Object.entries(resources.uses)) {
    const count = counts.get(name);
    if (count !== undefined && amount <= count) continue;
    const message =
      count === undefined ? `there is no counted resource ${name}` : `a shard needs ${amount} of ${name}, and the grid has ${count}`;
    const fix = `\`corpgrid resources\` lists what the grid has; an admin changes that with \`corpgrid resources set ${name} ${amount}\``;
    throw new GridError('BAD_SPEC', message, { path: 'resources.uses', fix });
  }
}

/** @throws GridError FORBIDDEN if the priority is above the limit of one of these people */
export async function checkPriority(store: JobLimitMethods, priority: number, people: readonly Person[]): Promise<void> {
  const limitsOf = await store.personLimits();
  for (const person of people) {
    const { maxPriority = Infinity } = limitsOf(person);
    if (priority <= maxPriority) continue;
    const fix = `choose ${maxPriority} or less; an admin changes the limit with \`corpgrid keys limit NAME --max-priority N\``;
    throw new GridError('FORBIDDEN', `${person.name} is limited to priority ${maxPriority}`, { path: 'priority', fix });
  }
}

/** The note for a job whose priority was lowered to its submitter's limit. A refusal would break schedules, deployments and retries. */
export function loweredPriorityWarning({ spec, submittedBy, priority }: JobRow): JobWarning | undefined {
  if (priority >= spec.priority) return undefined;
  const text = `it got priority ${priority} instead of ${spec.priority}, because an admin has limited ${submittedBy} to that`;
  return { code: 'priority', text, ...(spec.priority === 0 && { isNote: true }) };
}
