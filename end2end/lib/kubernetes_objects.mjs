// The objects that the tests of a Kubernetes restore delete, and an inventory to compare them. Everything goes through the API server.

import { until } from "./console.mjs";

/** @typedef {{ metadata: Record<string, any>, [field: string]: any }} KubernetesObject */
/** @typedef {(method: string, path: string, content?: object) => Promise<{ status: number, body: string }>} Call */
/** @typedef {Record<string, KubernetesObject>} Inventory Objects by their path in the API. */

export const WIDGETS = "widgets.example.com";
export const FINALIZER = "example.com/cleanup";
/** Controllers keep these current and give them new UIDs. */
const DERIVED = ["events", "leases", "pods", "endpoints", "endpointslices", "ipaddresses", "apiservices", "componentstatuses"];

/** @param {string} crd */
export const crdPath = (crd) => `/apis/apiextensions.k8s.io/v1/customresourcedefinitions/${crd}`;

/**
 * The path of a CRD's objects in a namespace.
 * @param {string} crd
 * @param {string} namespace
 */
export const customPath = (crd, namespace) => crd.replace(/^(\w+)\.(.+)$/, `/apis/$2/v1/namespaces/${namespace}/$1`);

/**
 * The paths of the objects that `Objects.createShop` creates.
 * @param {string} name
 */
export function shopPaths(name) {
  const [core, apps] = [`/api/v1/namespaces/${name}`, `/apis/apps/v1/namespaces/${name}`];
  return {
    namespace: core,
    account: `${core}/serviceaccounts/default`,
    settings: `${core}/configmaps/settings`,
    secret: `${core}/secrets/database`,
    service: `${core}/services/web`,
    volume: `/api/v1/persistentvolumes/${name}-data`,
    claim: `${core}/persistentvolumeclaims/data`,
    deployment: `${apps}/deployments/web`,
    statefulSet: `${apps}/statefulsets/db`,
    widget: `${customPath(WIDGETS, name)}/main`,
    ownedSecret: `${core}/secrets/widget-token`,
  };
}

export class Objects {
  #services = 0;

  /** @param {{ call: Call }} server */
  constructor({ call }) {
    /** @type {Call} The API server responds with 429 until its cache of a new resource is ready. */
    this.call = (method, path, content) => until(`a response to ${method} ${path}`, 30, async () => {
      const response = await call(method, path, content);
      return response.status !== 429 && response;
    });
  }

  /**
   * Sends a request that must succeed.
   * @param {string} method
   * @param {string} path
   * @param {object} [content]
   * @returns {Promise<KubernetesObject>}
   */
  async send(method, path, content) {
    const { status, body } = await this.call(method, path, content);
    if (status >= 300) throw new Error(`${method} ${path}: ${status} ${body}`);
    return JSON.parse(body);
  }

  /**
   * @param {string} path
   * @returns {Promise<KubernetesObject | undefined>}
   */
  async find(path) {
    const { status, body } = await this.call("GET", path);
    if (status !== 200 && status !== 404) throw new Error(`GET ${path}: ${status} ${body}`);
    return status === 200 ? JSON.parse(body) : undefined;
  }

  /**
   * Creates the object that will have `path`.
   * @param {string} path
   * @param {Partial<KubernetesObject>} fields
   */
  create(path, fields = {}) {
    const slash = path.lastIndexOf("/");
    return this.send("POST", path.slice(0, slash), { ...fields, metadata: { name: path.slice(slash + 1), ...fields.metadata } });
  }

  /**
   * Waits until the object at `path` exists and satisfies `isReady`.
   * @param {string} path
   * @param {(object: KubernetesObject) => unknown} isReady
   */
  waitFor(path, isReady = () => true) {
    return until(`${path} ${isReady}`, 60, async () => {
      const object = await this.find(path);
      return object && isReady(object);
    });
  }

  /** @param {string} path */
  waitUntilGone(path) {
    return until(`the deletion of ${path}`, 90, async () => !(await this.find(path)));
  }

  /** @param {string} name */
  async createNamespace(name) {
    const path = `/api/v1/namespaces/${name}`;
    await this.create(path, { metadata: { labels: { team: name } } });
    for (const object of ["serviceaccounts/default", "configmaps/kube-root-ca.crt"]) await this.waitFor(`${path}/${object}`);
  }

  /** @param {string} crd */
  async createCrd(crd) {
    const [, plural, group] = crd.match(/^(\w+)\.(.+)$/);
    const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
    const versions = [{ name: "v1", served: true, storage: true, schema }];
    await this.create(crdPath(crd), { spec: { group, names: { plural, kind: "Widget" }, scope: "Namespaced", versions } });
    await this.waitFor(customPath(crd, "default"));
    // The inventory finds resources by discovery.
    await this.waitFor(`/apis/${group}/v1`);
    await this.waitFor("/apis", ({ groups }) => groups.some(({ name }) => name === group));
  }

  /**
   * @param {string} path
   * @param {string[]} finalizers
   */
  createWidget(path, finalizers = []) {
    return this.create(path, { apiVersion: `${path.split("/")[2]}/v1`, kind: "Widget", metadata: { finalizers }, spec: { origin: path } });
  }

  /**
   * Does an operator's work: removes the finalizer once the object is being deleted.
   * @param {string} path
   */
  async finalize(path) {
    await this.waitFor(path, ({ metadata }) => metadata.deletionTimestamp);
    await this.send("PATCH", path, { metadata: { finalizers: null } });
  }

  /**
   * Creates the claim `name`, bound to the volume `NAMESPACE-NAME` of a CSI driver.
   * @param {string} namespace
   * @param {string} name
   * @param {"Retain" | "Delete"} policy
   */
  async createClaim(namespace, name, policy) {
    const [volumeName, driver, size] = [`${namespace}-${name}`, "csi.example.com", { storage: "1Gi" }];
    const common = { accessModes: ["ReadWriteOnce"], storageClassName: "" };
    await this.create(`/api/v1/persistentvolumes/${volumeName}`, {
      metadata: { annotations: { "pv.kubernetes.io/provisioned-by": driver } },
      spec: { ...common, capacity: size, persistentVolumeReclaimPolicy: policy, csi: { driver, volumeHandle: volumeName } },
    });
    await this.waitFor(`/api/v1/persistentvolumes/${volumeName}`, ({ status }) => status.phase === "Available");

    const claim = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/${name}`;
    await this.create(claim, { spec: { ...common, volumeName, resources: { requests: size } } });
    await this.waitFor(claim, ({ status }) => status.phase === "Bound");
  }

  /**
   * Creates a namespace with an application, and waits until the controllers have finished with it. The CRD `WIDGETS` must exist.
   * @param {string} name
   */
  async createShop(name) {
    const paths = shopPaths(name);
    await this.createNamespace(name);
    await this.send("PATCH", paths.account, { imagePullSecrets: [{ name: "registry" }] });
    await this.create(paths.settings, { data: { currency: "EUR" } });
    await this.create(paths.secret, { stringData: { password: `password of ${name}` } });
    await this.createClaim(name, "data", "Retain");

    // Random addresses could collide with those of a deleted namespace.
    const number = 10 + (this.#services += 1);
    const ports = [{ port: 80, nodePort: 30_000 + number }];
    await this.create(paths.service, { spec: { type: "NodePort", clusterIP: `10.96.0.${number}`, selector: { app: "web" }, ports } });

    /** @type {(app: string, volumes?: object[]) => object} */
    const workload = (app, volumes) => ({
      selector: { matchLabels: { app } },
      template: { metadata: { labels: { app } }, spec: { containers: [{ name: app, image: `example.com/${app}:1` }], volumes } },
    });
    await this.create(paths.deployment, { spec: workload("web") });
    await this.create(paths.statefulSet, { spec: workload("db", [{ name: "data", persistentVolumeClaim: { claimName: "data" } }]) });

    const { apiVersion, kind, metadata: { uid } } = await this.createWidget(paths.widget, [FINALIZER]);
    const ownerReferences = [{ apiVersion, kind, name: "main", uid, controller: true }];
    await this.create(paths.ownedSecret, { metadata: { ownerReferences }, stringData: { token: `token of ${name}` } });

    for (const path of [paths.deployment, paths.statefulSet]) await this.waitFor(path, ({ status }) => status.replicas === 1);
    return paths;
  }

  /**
   * Returns all objects of all resources, without the fields that change when an object is written back.
   * @returns {Promise<Inventory>}
   */
  async inventory() {
    const { groups } = await this.send("GET", "/apis");
    /** @type {Inventory} */
    const objects = {};

    for (const root of ["/api/v1", ...groups.map((group) => `/apis/${group.preferredVersion.groupVersion}`)]) {
      // Discovery still lists a CRD for a moment after its deletion.
      for (const { name, verbs } of (await this.find(root))?.resources ?? []) {
        if (!verbs.includes("list") || DERIVED.includes(name)) continue;
        for (const object of (await this.find(`${root}/${name}`))?.items ?? []) {
          const { metadata } = object;
          delete object.status;
          delete metadata.resourceVersion;
          delete metadata.managedFields;
          objects[`${root}${metadata.namespace ? `/namespaces/${metadata.namespace}` : ""}/${name}/${metadata.name}`] = object;
        }
      }
    }
    return objects;
  }
}
