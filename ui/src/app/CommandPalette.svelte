<script lang="ts">
  import { onMount } from 'svelte';

  import { statusOf } from '#contract/api/device-status.ts';
  import { jobStatus } from '#contract/api/job-status.ts';
  import type { ModelReport } from '#contract/inference/models.ts';
  import { JobId } from '#contract/primitives.ts';

  import { reactive } from '../live/reactive.svelte.ts';
  import { counted } from '../parts/format.ts';
  import { useMay, useSession } from './context.ts';
  import { deploymentHref, deviceHref, jobHref, modelHref, scheduleHref } from './links.ts';
  import { type PaletteGroup, type PaletteItem, searchPalette } from './palette-search.ts';
  import { usePolled } from './polled.svelte.ts';

  /** Finds pages, actions, jobs, schedules, deployments, devices and models. It is open for as long as it is rendered. */
  interface Props {
    /** The pages and actions, which are listed before anything is typed. */
    commands: readonly PaletteGroup[];
    onpick: (item: PaletteItem) => void;
    onclose: () => void;
  }
  const { commands, onpick, onclose }: Props = $props();
  const session = useSession();
  const may = useMay();
  const jobs = reactive(session.jobs.view);
  const devices = reactive(session.devices.view);
  const deployments = usePolled(session.http.deployments, () => (may('GET /api/deployments') ? [] : null));
  const schedules = usePolled(session.http.schedules, () => (may('GET /api/schedules') ? [] : null));
  const id = $props.id();

  let dialog: HTMLDialogElement;
  let search = $state('');
  let models = $state.raw<readonly ModelReport[]>([]);
  let modelsFailed = $state(false);
  /** Live updates may move rows, so the selection is an item and not a position. */
  let chosen = $state.raw<PaletteItem | undefined>();

  onMount(() => {
    dialog.showModal();
    if (!may('GET /api/models')) return;
    session.http.models().then(
      (loaded) => (models = loaded),
      () => (modelsFailed = true),
    );
  });

  const jobItems = $derived(jobs.current.rows.map((job): PaletteItem => ({ label: job.name, detail: `${jobStatus(job)} · ${job.id.slice(0, 8)} · ${job.submittedBy}`, keywords: `${job.id} ${job.commandLine ?? ''} ${job.schedule?.name ?? ''}`, target: jobHref(job.id) })));
  const deviceItems = $derived(devices.current.rows.map((device): PaletteItem => ({ label: device.name, detail: statusOf(device), keywords: `${device.id} ${device.site ?? ''}`, target: deviceHref(device.id) })));
  const modelItems = $derived(models.map(({ name }): PaletteItem => ({ label: name, target: modelHref(name) })));

  const groups = $derived.by(() => {
    const text = search.trim().toLowerCase();
    if (text === '') return searchPalette(commands, text);
    // Only the newest jobs are loaded, but a full id opens any job.
    const isOtherJob = JobId.safeParse(text).success && !jobs.current.rows.some((job) => job.id === text);
    const resources = [
      { name: 'Jobs', items: isOtherJob ? [{ label: text, target: jobHref(text) }] : jobItems },
      { name: 'Schedules', items: (schedules.value ?? []).map(({ name, tenant }) => ({ label: name, detail: tenant, target: scheduleHref(name, tenant) })) },
      { name: 'Deployments', items: (deployments.value ?? []).map(({ name, tenant }) => ({ label: name, detail: tenant, target: deploymentHref({ name, tenant }) })) },
      { name: 'Devices', items: deviceItems },
      { name: 'Models', items: modelItems },
    ];
    // Only a job's own page knows the names of its outputs.
    const shown = jobs.current.rows.find((job) => jobHref(job.id) === location.pathname && (job.hasOutputs ?? job.hasChanges) && job.finishedAt !== null);
    const outputs = shown && { label: `Find “${text}” in the files of ${shown.name}`, target: `${jobHref(shown.id)}?${new URLSearchParams({ results: 'files', match: text })}` };
    return searchPalette([...commands, ...resources, { name: 'Results', items: outputs ? [outputs] : [] }], text);
  });
  const items = $derived(groups.flatMap((group) => group.items));
  const selected = $derived(Math.max(0, items.findIndex(({ label, target }) => label === chosen?.label && target === chosen.target)));
  $effect(() => {
    document.getElementById(`${id}-${selected}`)?.scrollIntoView({ block: 'nearest' });
  });

  function pick(item: PaletteItem | undefined): void {
    if (item === undefined) return;
    dialog.close();
    onpick(item);
  }

  function onkeydown(event: KeyboardEvent): void {
    if (event.isComposing) return;
    if (event.key === 'Enter') pick(items[selected]);
    else if (event.key === 'ArrowDown') chosen = items[(selected + 1) % items.length];
    else if (event.key === 'ArrowUp') chosen = items.at(selected - 1);
    else return;
    event.preventDefault();
  }
</script>

<dialog class="raised" bind:this={dialog} aria-label="Command palette" {onclose} onclick={(event) => event.target === dialog && dialog.close()}>
  <input
    role="combobox"
    aria-label="Search"
    aria-autocomplete="list"
    aria-expanded={items.length > 0}
    aria-controls={id}
    aria-activedescendant={items.length > 0 ? `${id}-${selected}` : undefined}
    placeholder="Find a page, action, job, device or model"
    autocomplete="off"
    spellcheck="false"
    bind:value={search}
    oninput={() => (chosen = undefined)}
    {onkeydown}
  />
  <div {id} role="listbox" aria-label="Results" hidden={items.length === 0}>
    {#each groups as group (group.name)}
      <div role="group" aria-label={group.name}>
        <p class="footnote" aria-hidden="true">{group.name}</p>
        {#each group.items as item}
          {const index = $derived(items.indexOf(item))}
          <button class="beside" type="button" role="option" id="{id}-{index}" tabindex="-1" aria-selected={index === selected} onclick={() => pick(item)}><span class="truncated">{item.label}</span> {#if item.detail}<small class="caption">{item.detail}</small>{/if}</button>
        {/each}
      </div>
    {/each}
  </div>
  <p class="footnote" role="status">{items.length === 0 ? 'Nothing matches.' : `${counted(items.length, 'result')}.`}{modelsFailed ? ' The models could not be loaded.' : ''}</p>
</dialog>

<style>
  dialog {
    margin: min(12vh, 96px) auto auto;
    padding: 0;
    width: min(560px, calc(100vw - 32px));
  }
  input {
    width: 100%;
    height: 46px;
    padding: 0 var(--sp-4);
    font-size: var(--fs-3);
    background: none;
    border: 0;
    border-bottom: 1px solid var(--line-strong);
    outline: none;
  }
  [role='listbox'] {
    max-height: min(56vh, 480px);
    overflow-y: auto;
    border-bottom: 1px solid var(--line);
  }
  p {
    padding: var(--sp-2) var(--sp-4);
  }
  button {
    justify-content: space-between;
    gap: var(--sp-3);
    width: 100%;
    height: 32px;
    padding: 0 var(--sp-4);
    scroll-margin-top: 34px;
    white-space: nowrap;
  }
  button:hover {
    background: var(--sunken);
  }
  button[aria-selected='true'] {
    background: var(--verdigris-wash);
    box-shadow: inset 3px 0 var(--verdigris);
  }
</style>
