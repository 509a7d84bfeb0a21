import type { Page } from './routes.ts';

/**
 * The route table. The navigation, the shortcuts, the command palette and the accessibility test are derived from it. `/` shows the first
 * entry. See "Adding a page" in docs/internals/extending.md.
 */
export const PAGES: readonly Page[] = [
  // The state of the grid
  {
    path: '/overview',
    title: 'Overview',
    nav: { label: 'Overview', key: 'o' },
    needs: 'GET /api/history',
    load: () => import('../routes/overview/OverviewPage.svelte'),
  },

  // Jobs
  {
    path: '/jobs',
    title: 'Jobs',
    nav: { label: 'Jobs', key: 'j' },
    needs: 'GET /api/jobs',
    load: () => import('../routes/jobs/JobsPage.svelte'),
  },
  {
    path: '/jobs/new',
    title: 'New job',
    needs: 'POST /api/jobs',
    load: () => import('../routes/jobs/new/NewJobPage.svelte'),
    commands: [{ label: 'Submit a job', href: '/jobs/new', needs: 'POST /api/jobs' }],
  },
  { path: '/jobs/:job', title: 'Job', needs: 'GET /api/jobs/:id', load: () => import('../routes/job/JobPage.svelte') },
  {
    path: '/jobs/:job/pipeline',
    title: 'Pipeline',
    needs: 'GET /api/jobs/:id/pipeline',
    load: () => import('../routes/jobs/PipelinePage.svelte'),
  },
  {
    path: '/schedules',
    title: 'Schedules',
    nav: { label: 'Schedules', key: 'c' },
    needs: 'GET /api/schedules',
    load: () => import('../routes/schedules/SchedulesPage.svelte'),
    commands: [{ label: 'Schedule a job', href: '/jobs/new?schedule', needs: 'PUT /api/schedules/:name' }],
  },
  {
    path: '/schedules/:schedule',
    title: 'Schedule',
    needs: 'GET /api/schedules/:name',
    load: () => import('../routes/schedules/SchedulePage.svelte'),
  },
  {
    path: '/environments',
    title: 'Environments',
    nav: { label: 'Environments', key: 'b', isDiagnostic: true },
    needs: 'GET /api/environments',
    load: () => import('../routes/environments/EnvironmentsPage.svelte'),
    commands: [{ label: 'Show the builders of environments', href: '/environments', needs: 'GET /api/builders' }],
  },
  {
    path: '/erasures',
    title: 'Erasures',
    nav: { label: 'Erasures', key: 'x', isDiagnostic: true },
    needs: 'GET /api/erasures',
    load: () => import('../routes/erasures/ErasuresPage.svelte'),
  },
  {
    path: '/erasures/:erasure',
    title: 'Erasure',
    needs: 'GET /api/erasures/:id',
    load: () => import('../routes/erasures/ErasurePage.svelte'),
  },

  // Deployments
  {
    path: '/deployments',
    title: 'Deployments',
    nav: { label: 'Deployments', key: 'y' },
    needs: 'GET /api/deployments',
    load: () => import('../routes/deployments/DeploymentsPage.svelte'),
  },
  {
    path: '/deployments/:deployment',
    title: 'Deployment',
    needs: 'GET /api/deployments/:name',
    load: () => import('../routes/deployments/DeploymentPage.svelte'),
  },
  {
    path: '/deployments/:deployment/:kind/:entity',
    title: 'Entity',
    needs: 'GET /api/deployments/:name/entities/:kind/:id',
    load: () => import('../routes/deployments/EntityPage.svelte'),
  },

  // Devices
  {
    path: '/devices',
    title: 'Devices',
    nav: { label: 'Devices', key: 'd' },
    needs: 'GET /api/devices',
    load: () => import('../routes/devices/DevicesPage.svelte'),
    commands: [
      { label: 'Add a machine', href: '/devices/add', needs: 'POST /api/tokens' },
      { label: 'Show the map of the cluster', href: '/devices?view=map', needs: 'GET /api/devices' },
    ],
  },
  {
    path: '/devices/add',
    title: 'Add machine',
    needs: 'POST /api/tokens',
    load: () => import('../routes/devices/add/AddMachinePage.svelte'),
  },
  { path: '/devices/:device', title: 'Device', needs: 'GET /api/devices/:id', load: () => import('../routes/devices/DevicePage.svelte') },

  // Models
  {
    path: '/models',
    title: 'Models',
    nav: { label: 'Models', key: 'm' },
    needs: 'GET /api/models',
    load: () => import('../routes/models/ModelsPage.svelte'),
    commands: [
      { label: 'Pull a model', href: '/models?pull', needs: 'POST /api/models/pull' },
      { label: 'Upload a model', href: '/models?upload', needs: 'POST /api/models' },
    ],
  },
  {
    path: '/models/:model',
    title: 'Model',
    needs: 'GET /api/models/:name/settings',
    load: () => import('../routes/models/ModelPage.svelte'),
  },
  {
    path: '/playground',
    title: 'Playground',
    nav: { label: 'Playground', key: 'p' },
    needs: 'POST /v1/chat/completions',
    load: () => import('../routes/playground/PlaygroundPage.svelte'),
  },
  {
    path: '/playground/transcription',
    title: 'Transcription',
    needs: 'POST /v1/audio/transcriptions',
    load: () => import('../routes/playground/TranscriptionPage.svelte'),
  },

  // Reports
  {
    path: '/usage',
    title: 'Usage',
    nav: { label: 'Usage', key: 'u' },
    needs: 'GET /api/usage',
    load: () => import('../routes/usage/UsagePage.svelte'),
    commands: [{ label: 'Set the prices of usage', href: '/usage?prices', needs: 'PUT /api/usage/prices' }],
  },
  {
    path: '/trust',
    title: 'Trust',
    nav: { label: 'Trust', key: 't', isDiagnostic: true },
    needs: 'GET /api/trust',
    load: () => import('../routes/trust/TrustPage.svelte'),
    commands: [{ label: 'Verify a receipt', href: '/trust?verify', needs: 'GET /api/trust' }],
  },

  // Administration
  {
    path: '/actors',
    title: 'Actors',
    nav: { label: 'Actors', key: 'a', isDiagnostic: true },
    needs: 'GET /api/actors/summary',
    load: () => import('../routes/actors/ActorsPage.svelte'),
  },
  {
    path: '/events',
    title: 'Audit log',
    nav: { label: 'Audit log', key: 'e' },
    needs: 'GET /api/events',
    load: () => import('../routes/events/EventsPage.svelte'),
  },
  {
    path: '/settings',
    title: 'Settings',
    nav: { label: 'Settings', key: 's' },
    needs: 'GET /api/whoami',
    load: () => import('../routes/settings/SettingsPage.svelte'),
    commands: [
      { label: 'Create an API key', href: '/settings?tab=keys&create', needs: 'POST /api/keys' },
      { label: 'Create an enrolment token', href: '/settings?tab=tokens&create', needs: 'POST /api/tokens' },
      { label: 'Create a tenant', href: '/settings?tab=tenants&create', needs: 'PUT /api/tenants/:name' },
      { label: 'Create a device pool', href: '/settings?tab=pools&create', needs: 'POST /api/pools' },
      { label: 'Set a secret', href: '/settings?tab=secrets&create', needs: 'PUT /api/secrets/:name' },
      { label: 'Show notices and their signing secret', href: '/settings?tab=notices', needs: 'GET /api/notices' },
      { label: 'Allow hosts for the jobs of a tenant', href: '/settings?tab=tenants', needs: 'PUT /api/tenants/:name' },
      { label: 'Show the storage of tenants', href: '/settings?tab=storage', needs: 'GET /api/storage' },
      { label: 'Show licences and other counted resources', href: '/settings?tab=resources', needs: 'GET /api/resources' },
      { label: 'Edit the quotas of tenants', href: '/settings?tab=tenants', needs: 'PUT /api/tenants/:name' },
    ],
  },
];
