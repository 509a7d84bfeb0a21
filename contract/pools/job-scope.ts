import type { JobSpec } from '../jobs/job-spec.ts';
import { scopeOfJob, type WorkScope } from './pool-rules.ts';

/** The facts about a job that decide whether a device may keep its attempts after an admin has changed the device. */
export interface JobScope extends WorkScope {
  readonly needsTrust: boolean;
}

export function jobScopeOf(job: { readonly tenant: string; readonly spec: JobSpec }): JobScope {
  return { ...scopeOfJob(job), needsTrust: (job.spec.secrets?.length ?? 0) > 0 || job.spec.constraints?.trusted === true };
}
