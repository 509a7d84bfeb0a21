import type { JobSpec } from '../jobs/job-spec.ts';
import { needsFullSandbox } from '../jobs/job-systems.ts';
import { scopeOfJob, type WorkScope } from './pool-rules.ts';

/** The facts about a job that decide whether a device may keep its attempts after an admin has changed the device. */
export interface JobScope extends WorkScope {
  readonly needsTrust: boolean;
  /** Present if the job runs a native program. It decides whether a device with the reduced sandbox (grade `own`) may run the job. */
  readonly program?: { readonly isByAdmin: boolean; readonly needsFullSandbox: boolean };
}

export function jobScopeOf(job: { readonly tenant: string; readonly spec: JobSpec }): JobScope {
  const { spec } = job;
  const scope = { ...scopeOfJob(job), needsTrust: (spec.secrets?.length ?? 0) > 0 || spec.constraints?.trusted === true };
  return spec.kind === 'process'
    ? { ...scope, program: { isByAdmin: spec.byAdmin === true, needsFullSandbox: needsFullSandbox(spec) } }
    : scope;
}
