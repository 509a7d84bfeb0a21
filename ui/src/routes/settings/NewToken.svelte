<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import Form from '../../parts/Form.svelte';
  import { namesOf } from '../../parts/name-list.ts';
  import NumberField from '../../parts/NumberField.svelte';
  import TextField from '../../parts/TextField.svelte';
  import EndsWithLogin from './EndsWithLogin.svelte';
  import Secret from './Secret.svelte';

  const { oncreated, onclose }: { oncreated: () => void; onclose: () => void } = $props();
  const { http } = useSession();

  let name = $state('');
  let uses = $state<number | null>(1);
  let hours = $state<number | null>(24);
  let owner = $state('');
  let pools = $state('');
  let trusted = $state(false);
  let secret = $state<string | null>(null);
  let endsAt = $state<number>();

  async function create(): Promise<void> {
    const body = { name: name.trim(), uses: uses ?? 0, ttlSeconds: (hours ?? 0) * 3_600, trusted, pools: namesOf(pools), ...(owner.trim() !== '' && { owner: owner.trim() }) };
    const { token, shortened, expiresAt } = await http.createToken(body);
    secret = token;
    endsAt = shortened && expiresAt;
    oncreated();
  }
</script>

{#if secret === null}
  <Form submit="Create the token" onsubmit={create} oncancel={onclose}>
    <TextField label="Name" name="name" hint="The machines that the token is for." required maxlength={120} bind:value={name} />
    <NumberField label="Machines" name="uses" hint="How many machines may join with it." required min={1} max={10_000} bind:value={uses} />
    <NumberField label="Expires after (hours)" name="ttlSeconds" required min={1} max={720} bind:value={hours} />
    <TextField label="Owner" name="owner" hint="Optional. Devices of one owner count as one where a job requires independent votes." maxlength={120} bind:value={owner} />
    <TextField label="Pools" name="pools" hint="Optional. The device pools of these machines, separated by commas." bind:value={pools} />
    <CheckField label="Trust these machines" name="trusted" hint="Their results are accepted and used to check other devices, and they can receive the secrets of every tenant whose jobs they may run." bind:checked={trusted} />
  </Form>
{:else}
  <Secret what="token" {secret} ondone={onclose}>
    <EndsWithLogin what="token" expiresAt={endsAt} />
    <p class="quiet">Give it to <code>corpgrid agent</code> as <code>--token</code>. On a machine without CorpGrid, use the join line from <b>Add machine</b> on the Devices page instead.</p>
  </Secret>
{/if}
