<script lang="ts">
  import { type CliSource, LOGIN_CODE_DAYS } from '#contract/agent/join-line.ts';
  import { type Role, ROLES } from '#contract/api/access.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Command from '../../parts/Command.svelte';
  import Form from '../../parts/Form.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';
  import EndsWithLogin from './EndsWithLogin.svelte';
  import KeySnippet from './KeySnippet.svelte';
  import LoginLines from './LoginLines.svelte';
  import { ROLE_DESCRIPTIONS } from './roles.ts';
  import Secret from './Secret.svelte';

  const { oncreated, onclose }: { oncreated: () => void; onclose: () => void } = $props();
  const { http } = useSession();
  const id = $props.id();
  const tenants = usePolled(http.tenants, () => [], 60_000);

  /** A model's page links here. */
  const { model } = useQuery({ model: param.text() }).current;

  let name = $state('');
  let tenant = $state('default');
  let role = $state<Role>(model === '' ? 'submitter' : 'inference');
  let days = $state<number | null>(null);
  let models = $state(model);
  let pool = $state('');
  let made = $state.raw<{ key: string; source: CliSource; endsAt: number | undefined } | null>(null);
  let codes = $state.raw<{ link: string; line: string } | null>(null);

  const callsModels = $derived(role === 'submitter' || role === 'inference');
  const isNewTenant = $derived(tenant.trim() !== '' && tenants.value?.some((known) => known.name === tenant.trim()) === false);

  async function create(): Promise<void> {
    const patterns = callsModels ? models.split(',').map((model) => model.trim()).filter(Boolean) : [];
    const body = { name: name.trim(), tenant: tenant.trim(), role, ...(role === 'autoscaler' && { pool: pool.trim() }), ...(days !== null && { ttlSeconds: days * 86_400 }), ...(patterns.length > 0 && { models: patterns }) };
    const source = await http.cliSource();
    const { key, issuedBy, expiresAt } = await http.createKey(body);
    made = { key, source, endsAt: issuedBy === undefined ? undefined : expiresAt };
    oncreated();
    const [link, line] = await Promise.all([http.createLoginCode(key), http.createLoginCode(key)]);
    codes = { link: link.code, line: line.code };
  }
</script>

{#if made === null}
  <Form submit="Create the key" onsubmit={create} oncancel={onclose}>
    <TextField label="Name" name="name" hint="The user or program that the key is for. Keys with one name own the same work." required maxlength={120} bind:value={name} />
    <SelectField label="Role" name="role" hint={ROLE_DESCRIPTIONS[role]} options={ROLES.map((value) => ({ value, text: value }))} bind:value={role} />
    {#if role === 'autoscaler'}<TextField label="Pool" name="pool" required bind:value={pool} />{/if}
    <TextField label="Tenant" name="tenant" hint={isNewTenant ? 'This creates a new tenant.' : 'Keys of one tenant share its quotas.'} required list={id} bind:value={tenant} />
    <datalist {id}>{#each tenants.value ?? [] as known (known.name)}<option value={known.name}></option>{/each}</datalist>
    <NumberField label="Expires after (days)" name="ttlSeconds" placeholder="never" min={1} max={3_650} bind:value={days} />
    {#if callsModels}<TextField label="Models" name="models" hint="Names separated by commas. A name may end in *." placeholder="all" bind:value={models} />{/if}
  </Form>
{:else}
  <Secret what="key" secret={made.key} ondone={onclose}>
    <EndsWithLogin what="key" expiresAt={made.endsAt} />
    {#if codes}
      {const { key } = $derived(made)}
      {const { link, line } = $derived(codes)}
      <LoginLines source={made.source} {key} code={line}>
        {#snippet children(url)}
          {#if role === 'inference'}
            <h3>From a program</h3>
            <KeySnippet {key} origin={url} />
          {/if}
          {#if role !== 'autoscaler'}
            <h3>In a browser</h3>
            <p class="quiet">This link signs the key’s owner in. It works once, within {LOGIN_CODE_DAYS} days. Send it privately.</p>
            <!-- A browser does not send the fragment to any server. -->
            <Command text="{url}/#code={link}" secret={link} isLink />
          {/if}
          <h3>In a terminal</h3>
          <p class="quiet">Send this line to the key’s owner. It installs the CLI and logs in, and needs only curl. It works once, within {LOGIN_CODE_DAYS} days.</p>
        {/snippet}
      </LoginLines>
    {/if}
  </Secret>
{/if}

<style>
  h3 {
    margin-top: var(--sp-2);
    font-size: var(--fs-2);
    font-weight: 600;
  }
</style>
