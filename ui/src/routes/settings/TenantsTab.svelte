<script lang="ts">
  import { cacheWords } from '#contract/api/words/cache-words.ts';
  import type { TenantSummary } from '#contract/api/tenant-policy.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import { bytes, count } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import CreateButton from './CreateButton.svelte';
  import TenantForm from './TenantForm.svelte';

  const { http } = useSession();
  const polled = usePolled(http.tenants, () => [], 10_000);
  let edited = $state.raw<TenantSummary | null>(null);

  const quota = (limit: number | null): string => (limit === null ? 'no limit' : count(limit));
</script>

<div class="toolbar">
  <p class="quiet">Tenants share a full grid in proportion to their weights, up to their quotas.</p>
  <div class="end">
    <CreateButton label="Create a tenant">
      {#snippet children(close)}<TenantForm tenant={null} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
    </CreateButton>
  </div>
</div>
<ReadState {polled} what="tenants" />
{#if polled.value}
  <DataTable rows={polled.value} key={(tenant) => tenant.name}>
    {#snippet columns(tenant)}
      <Column name="Tenant" kind="header">{tenant.name}</Column>
      <Column name="Pools">{tenant.pools?.join(', ') ?? 'any'}</Column>
      <Column name="Allowed hosts" width="18%" title={tenant.allowHosts?.join(', ')}>{tenant.allowHosts?.join(', ') ?? 'none'}</Column>
      <Column name="Weight" kind="number" width="7%">{tenant.weight}</Column>
      <Column name="Max running" kind="number" width="11%">{quota(tenant.maxRunning)}</Column>
      <Column name="Max GPUs" kind="number" width="11%">{quota(tenant.maxGpus)}</Column>
      <Column name="Storage quota" kind="number" width="11%">{tenant.storageBytes === undefined ? 'no limit' : bytes(tenant.storageBytes)}</Column>
      <Column name="Retention" kind="number" width="10%">{tenant.keepDays === undefined ? 'default' : `${count(tenant.keepDays)} d`}</Column>
      <Column name="Cached data" kind="number" width="11%">{cacheWords(tenant)}</Column>
      <Column name="Actions" kind="actions" width="88px"><Button aria-label="Edit {tenant.name}" onclick={() => (edited = tenant)}>Edit</Button></Column>
    {/snippet}
  </DataTable>
{/if}

{#if edited}
  {const tenant = $derived(edited)}
  <Modal title="Edit {tenant.name}" onclose={() => (edited = null)}>
    {#snippet children(close)}<TenantForm {tenant} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
  </Modal>
{/if}
