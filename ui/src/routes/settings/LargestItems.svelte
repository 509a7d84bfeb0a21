<script lang="ts">
  import { SvelteSet } from 'svelte/reactivity';

  import { deleteCommand, type TenantStorage } from '#contract/data/storage.ts';
  import { listed } from '#sdk/client/pack/amounts.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { deploymentHref, jobHref, scheduleHref } from '../../app/links.ts';
  import { forEachTarget } from '../../live/bulk-action.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { ago, bytes, counted, DASH, orDash, shortHash } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** The largest things that the tenants store. Finished jobs can be selected and deleted. */
  const { tenants, ondeleted }: { tenants: readonly TenantStorage[]; ondeleted: () => unknown } = $props();
  const { http } = useSession();
  const may = useMay();
  const now = useNow();
  const selected = new SvelteSet<string>();
  let confirm: Confirm;

  const items = $derived(tenants.flatMap(({ tenant, largest }) => largest.map((item) => ({ tenant, ...item }))).sort((a, b) => b.bytes - a.bytes));
  type Item = (typeof items)[number];
  const isDeletable = ({ job }: Item): boolean => typeof job?.finishedAt === 'number' && may('DELETE /api/jobs/:id', job.submittedBy);
  const deletable = $derived(items.filter(isDeletable));
  const chosen = $derived(deletable.filter(({ id }) => selected.has(id)));

  function nameOf({ type, id, job }: Item): string {
    return job?.name ?? `${type.charAt(0).toUpperCase()}${type.slice(1)} ${type === 'deployment' || type === 'schedule' ? id : shortHash(id)}`;
  }

  /** The page on which the item can be inspected and deleted. */
  function hrefOf({ type, id, tenant }: Item): string | undefined {
    if (!may('GET /api/jobs/:id')) return undefined;
    return { job: jobHref(id), deployment: deploymentHref({ name: id, tenant }), schedule: scheduleHref(id, tenant), environment: '/environments', file: undefined }[type];
  }

  function select(some: readonly Item[], isOn: boolean): void {
    for (const { id } of some) selected[isOn ? 'add' : 'delete'](id);
  }

  /** A retry must be deleted before the job whose results it has inherited. */
  async function remove(): Promise<void> {
    const targets = chosen.toSorted((a, b) => (b.job?.finishedAt ?? 0) - (a.job?.finishedAt ?? 0)).map((item) => ({ id: item.id, name: nameOf(item) }));
    await forEachTarget('jobs', targets, http.deleteJob, (id) => selected.delete(id)).finally(ondeleted);
  }
</script>

{#snippet controls()}
  {#if deletable.length > 0}
    <div class="flow">
      <Button onclick={() => select(deletable, chosen.length < deletable.length)}>{chosen.length < deletable.length ? 'Select all' : 'Select none'}</Button>
      <Button look="danger" disabled={chosen.length === 0} onclick={() => confirm.open()}>Delete {chosen.length === 0 ? 'selected jobs' : counted(chosen.length, 'job')}</Button>
    </div>
  {/if}
{/snippet}

{#if items.length > 0}
  <Section title="Largest" hint="A file that several of them use is freed with the last one." {controls}>
    <DataTable rows={items} key={(item) => `${item.tenant} ${item.type} ${item.id}`}>
      {#snippet columns(item)}
        {const href = $derived(hrefOf(item))}
        <Column name="What" kind="header" width="36%" title={deleteCommand(item)}>
          {#if isDeletable(item)}<input type="checkbox" aria-label="Select {nameOf(item)}" bind:checked={() => selected.has(item.id), (isOn) => select([item], isOn)} />{/if}
          {#if href}<a {href}>{nameOf(item)}</a>{:else}{nameOf(item)}{/if}
        </Column>
        <Column name="Owner">{orDash(item.job?.submittedBy)}</Column>
        <Column name="Tenant">{item.tenant}</Column>
        <Column name="Ended">{item.job === undefined ? DASH : item.job.finishedAt === null ? 'not yet' : ago(item.job.finishedAt, now.current)}</Column>
        <Column name="Size" kind="number">{bytes(item.bytes)}</Column>
      {/snippet}
    </DataTable>
  </Section>
{/if}

<Confirm bind:this={confirm} title="Delete {counted(chosen.length, 'job')}?" confirm="Delete the jobs" onconfirm={remove}>
  <p>{listed(chosen.map(nameOf), 10)}</p>
  <p>They store up to {bytes(chosen.reduce((sum, item) => sum + item.bytes, 0))}. Their outputs, logs and receipts are deleted for good, also from devices.</p>
</Confirm>

<style>
  input {
    margin-right: var(--sp-2);
    vertical-align: middle;
  }
</style>
