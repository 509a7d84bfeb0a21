import { randomUUID } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { type ContainerHost, HOST } from './container-host.ts';
import { SAVE_IMAGES } from './images.ts';

/** A cluster of one node that has our images. It has no kube-proxy, DNS or cloud provider. */

const CONTAINERD = process.env['CORPGRID_CONTAINERD'];
export const NODE_PROGRAMS = [`${CONTAINERD}/bin`, `${process.env['CORPGRID_KUBERNETES']}`];

async function startControlPlane({ run, startDaemon, waitFor }: ContainerHost): Promise<void> {
  const token = randomUUID();
  await run(`openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out ca.crt -subj /CN=test -addext subjectAltName=IP:${HOST}
    echo ${token},admin,admin,system:masters >users.csv
    kubectl config set-cluster test --server https://${HOST} --certificate-authority ca.crt
    kubectl config set-credentials admin --token ${token}
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test`);
  await startDaemon('etcd', 'etcd --unsafe-no-fsync');
  // Pods expect the API server at the first address of the services' range, which is the host's.
  await startDaemon(
    'apiserver',
    `kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address ${HOST} --secure-port 443 --service-cluster-ip-range ${HOST}/24
    --tls-cert-file ca.crt --tls-private-key-file key.pem --token-auth-file users.csv --authorization-mode RBAC
    --service-account-issuer test --service-account-key-file key.pem --service-account-signing-key-file key.pem
    --kubelet-preferred-address-types InternalIP`,
  );
  await waitFor('kubectl get --raw /readyz');
  const options = '--kubeconfig kubeconfig --secure-port 0 --leader-elect=false';
  await startDaemon('controllers', `kube-controller-manager ${options} --root-ca-file ca.crt --flex-volume-plugin-dir $PWD/plugins`);
  await startDaemon('scheduler', `kube-scheduler ${options}`);
}

async function startContainerd({ folder, run, startDaemon, waitFor }: ContainerHost): Promise<void> {
  const ipam = { type: 'host-local', subnet: '198.51.100.0/24' };
  const network = { cniVersion: '1.0.0', name: 'pods', plugins: [{ type: 'bridge', isDefaultGateway: true, ipam }] };
  mkdirSync(path.join(folder, 'cni'));
  writeFileSync(path.join(folder, 'cni/pods.conflist'), JSON.stringify(network));
  writeFileSync(
    path.join(folder, 'containerd.toml'),
    `version = 3
    [plugins.'io.containerd.cri.v1.images']
    pinned_images = { sandbox = 'localhost/pause:latest' }
    [plugins.'io.containerd.cri.v1.runtime']
    restrict_oom_score_adj = true
    cni = { bin_dirs = ['${CONTAINERD}/usr/lib/cni'], conf_dir = '${folder}/cni' }`,
  );
  await startDaemon('containerd', 'containerd --config containerd.toml --root $PWD/containerd-data --address $PWD/engine.socket');
  const ctr = 'ctr --address $PWD/engine.socket --namespace k8s.io';
  await waitFor(`${ctr} version`);
  await run(`tar -c -C /usr/bin catatonit | podman import --quiet --change 'ENTRYPOINT ["/catatonit", "-P"]' - localhost/pause
    podman save --quiet localhost/pause | ${ctr} images import --local -
    ${SAVE_IMAGES} | ${ctr} images import --local -
    # The kubelet would always pull the tag "latest".
    for name in docker.io/library/corpgrid{,-agent,-s3}; do ${ctr} images tag $name:latest $name:test; done`);
}

export async function startKubernetes(host: ContainerHost): Promise<void> {
  await Promise.all([startControlPlane(host), startContainerd(host)]);
  const settings = {
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
    containerRuntimeEndpoint: `unix://${host.folder}/engine.socket`,
    volumePluginDir: `${host.folder}/plugins`,
    authentication: { anonymous: { enabled: true } },
    authorization: { mode: 'AlwaysAllow' },
    oomScoreAdj: 0,
    failSwapOn: false,
    evictionHard: { 'memory.available': '100Mi' },
    imageGCHighThresholdPercent: 100,
  };
  writeFileSync(path.join(host.folder, 'kubelet.json'), JSON.stringify(settings));
  // The kubelet does not start unless it can write these, so it gets copies.
  await host.run(`for name in kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes} vm/{overcommit_memory,panic_on_oom}; do
      install -D /proc/sys/$name sysctl/$name
      mount --bind sysctl/$name /proc/sys/$name
    done`);
  await host.startDaemon('kubelet', `kubelet --config kubelet.json --kubeconfig kubeconfig --root-dir $PWD/kubelet-data --node-ip ${HOST}`);
  await host.waitFor('kubectl wait --for condition=Ready node/node && kubectl get serviceaccount default');
}
