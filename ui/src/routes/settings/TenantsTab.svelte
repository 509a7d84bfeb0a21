<script lang="ts">
  import { cacheWords } from '#contract/api/words/cache-words.ts';
  import type { TenantSummary } from '#contract/api/tenant-policy.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import { bytes, count } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import CreateButton from './CreateButton.svelte';
  import TenantForm from './TenantForm.svelte';
  import ReadState from './ReadState.svelte';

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
  <table class="data-table stacked">
    <thead>
      <tr>
        <th scope="col">Tenant</th>
        <th scope="col">Pools</th>
        <th scope="col" style:width="18%">Allowed hosts</th>
        <th scope="col" class="n" style:width="7%">Weight</th>
        <th scope="col" class="n" style:width="11%">Max running</th>
        <th scope="col" class="n" style:width="11%">Max GPUs</th>
        <th scope="col" class="n" style:width="11%">Storage quota</th>
        <th scope="col" class="n" style:width="11%">Cached data</th>
        <th scope="col" style:width="88px"><span class="hidden">Actions</span></th>
      </tr>
    </thead>
    <tbody>
      {#each polled.value as tenant (tenant.name)}
        <tr>
          <th scope="row">{tenant.name}</th>
          <td data-label="Pools">{tenant.pools?.join(', ') ?? 'any'}</td>
          <td data-label="Allowed hosts" title={tenant.allowHosts?.join(', ')}>{tenant.allowHosts?.join(', ') ?? 'none'}</td>
          <td data-label="Weight" class="n">{tenant.weight}</td>
          <td data-label="Max running" class="n">{quota(tenant.maxRunning)}</td>
          <td data-label="Max GPUs" class="n">{quota(tenant.maxGpus)}</td>
          <td data-label="Storage quota" class="n">{tenant.storageBytes === undefined ? 'no limit' : bytes(tenant.storageBytes)}</td>
          <td data-label="Cached data" class="n">{cacheWords(tenant)}</td>
          <td class="row-actions"><Button aria-label="Edit {tenant.name}" onclick={() => (edited = tenant)}>Edit</Button></td>
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

{#if edited}
  {@const tenant = edited}
  <Modal title="Edit {tenant.name}" onclose={() => (edited = null)}>
    {#snippet children(close)}<TenantForm {tenant} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
  </Modal>
{/if}
