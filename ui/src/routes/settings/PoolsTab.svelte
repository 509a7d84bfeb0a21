<script lang="ts">
  import type { PoolSummary } from '#contract/api/pools.ts';
  import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { count } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import CreateButton from './CreateButton.svelte';
  import PoolForm from './PoolForm.svelte';

  const { http } = useSession();
  const reading = usePolled(http.pools, () => [], 5_000);
  const pools = $derived(reading.value);
  let edited = $state.raw<PoolSummary | null>(null);
  let confirm: Confirm;

  const refresh = (): void => void reading.refresh();
</script>

<div class="toolbar">
  <p class="quiet">A pool’s devices get only the work of the tenants that it admits. Add a device on its page, or with an enrolment token.</p>
  <div class="end">
    <CreateButton label="Create a pool">
      {#snippet children(close)}<PoolForm pool={null} onsaved={refresh} onclose={close} />{/snippet}
    </CreateButton>
  </div>
</div>
{#if reading.problem}<Problem problem={reading.problem} title="The pools could not be read." />{/if}
{#if pools?.length}
  <DataTable rows={pools} key={(pool) => pool.name}>
    {#snippet columns(pool)}
      {const admits = $derived(pool.tenants.includes(ALL_TENANTS) ? 'all tenants' : pool.tenants.join(', ') || 'nobody')}
      <Column name="Pool" kind="header"><a href="/devices?find={pool.name}">{pool.name}</a></Column>
      <Column name="Admits" title={admits}>{admits}</Column>
      <Column name="Bound tenants" title={pool.boundTenants.join(', ')}>{pool.boundTenants.join(', ') || 'none'}</Column>
      <Column name="Connected" kind="number" width="110px">{count(pool.connected)} of {count(pool.devices.length)}</Column>
      <Column name="Trusted" kind="number" width="84px">{count(pool.trusted)}</Column>
      <Column name="Builders" kind="number" width="84px">{count(pool.builders)}</Column>
      <Column name="Demand" kind="number" width="84px" hint="Waiting shards and model requests that another machine could serve">{pool.demand === undefined ? 'unknown' : count(pool.demand)}</Column>
      <Column name="Peers" width="64px">{pool.peers ? 'on' : 'off'}</Column>
      <Column name="Actions" kind="actions" width="156px">
        <Button aria-label="Edit {pool.name}" onclick={() => (edited = pool)}>Edit</Button>
        <Button aria-label="Delete {pool.name}" onclick={() => confirm.ask(`Delete ${pool.name}?`, () => http.deletePool(pool.name).then(refresh))}>Delete</Button>
      </Column>
    {/snippet}
  </DataTable>
  {#each pools as { name, autoscaler } (name)}{#if autoscaler}<p class="quiet">Autoscaler of {name}: {autoscaler}.</p>{/if}{/each}
{:else if pools}
  <p>There is no pool.</p>
{:else if !reading.problem}
  <Skeleton label="The pools are loading" rows={3} />
{/if}

{#if edited}
  {const pool = $derived(edited)}
  <Modal title="Edit {pool.name}" onclose={() => (edited = null)}>
    {#snippet children(close)}<PoolForm {pool} onsaved={refresh} onclose={close} />{/snippet}
  </Modal>
{/if}
<Confirm bind:this={confirm} confirm="Delete the pool">
  <p>The work that runs through this pool stops. Its devices, tenants and jobs stay limited to it until you change their pools.</p>
</Confirm>
