import type { Role } from '#contract/api/access.ts';

export const ROLE_DESCRIPTIONS: Readonly<Record<Role, string>> = {
  admin: 'Manages the grid, and sees the work of all tenants.',
  submitter: 'Runs its own jobs and calls models.',
  inference: 'Only calls models, also in the playground.',
  viewer: 'Only reads its tenant’s jobs and the state of the grid.',
  auditor: 'Only reads the usage and the audit log of all tenants.',
  autoscaler: 'Only requests temporary devices for one pool.',
};
