# shellcheck shell=bash disable=SC2154
# A part of tests/kubernetes: a retention policy keeps nothing, the chart's reporter says what is in use, and no workload notices.

# Runs `zot` as the administrator.
administer() {
  kubectl exec --stdin deployment/zot -- zot "$@" --registry http://127.0.0.1:5000 --login "${login%:*}" --password-stdin <<<"${login#*:}"
}

# Installs a registry that trusts the service accounts of this Kubernetes, and the reporter as a release of its own.
install_reporter() {
  jq -n --rawfile users htpasswd --arg address "$REGISTRY" '{
    service: {type: "ClusterIP", clusterIP: $address}, mountSecret: true, secretFiles: {htpasswd: $users}, mountConfig: true, configFiles: {"config.json": {
      storage: {rootDirectory: "/var/lib/registry", gcDelay: "5s", imagesInUse: {gracePeriod: "0s"},
        retention: {delay: "1s", holdFor: "0s", policies: [{repositories: ["**"], keepTags: "none", deleteUntagged: true}]}},
      http: {address: "0.0.0.0", port: "5000", auth: {htpasswd: {path: "/secret/htpasswd"}},
        accessControl: {adminPolicy: {users: ["alice"], actions: ["read", "create", "update", "delete"]}}},
      projects: {enable: true, robotIssuers: [{issuer: "https://kubernetes.default.svc", audiences: ["http://zot:5000"],
        discoveryTokenFile: "/var/run/secrets/kubernetes.io/serviceaccount/token",
        certificateAuthorityFile: "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"}]}
    } | tojson}
  }' >values.yaml
  install_chart
  administer project create shop --visibility public
  administer robot create shop prod --actions reportUse --issuer https://kubernetes.default.svc --subject system:serviceaccount:in-use:fleet-zot-reporter
  helm install fleet "$release/zot-$version.tgz" --set reporter.enabled=true,reporter.only=true,reporter.schedule=@yearly \
    --set reporter.registry=http://zot:5000,reporter.source=prod,reporter.login=robot+shop+prod --set "image.repository=localhost/zot,image.tag=$version"
}

# Runs the CronJob $1 once.
run_job() {
  kubectl create job once --from "cronjob/$1"
  kubectl wait --for condition=Complete --timeout 120s job/once
  kubectl logs job/once
  kubectl delete --cascade=foreground job/once
}

# Pushes the variant $2 of an image as shop/app:$1.
push_variant() {
  umoci config --image images:pause --tag "$2" --config.env "VARIANT=$2"
  until_it_works skopeo copy --quiet --dest-tls-verify=false --dest-creds "$login" "oci:images:$2" "docker://$REGISTRY:5000/shop/app:$1"
}

# Prints the status of a pull of the variant $1 by its digest.
status_of() {
  curl --silent --output /dev/null --write-out '%{http_code}' "http://$REGISTRY:5000/v2/shop/app/manifests/$(oras resolve --oci-layout "images:$1")"
}

deploy_workloads() {
  local tag
  for tag in unused old new job moved; do push_variant $tag $tag; done
  kubectl create deployment web --image registry.test/shop/app:old
  kubectl create deployment stale --image registry.test/shop/app:moved
  wait_for_pods
  kubectl set image deployment/web app=registry.test/shop/app:new
  wait_for_pods
  push_variant moved successor
  kubectl create cronjob nightly --schedule @yearly --image registry.test/shop/app:job -- sh -c :
  # More than a result page, before the CronJob that matters.
  kubectl create cronjob filler --schedule @yearly --image localhost/zot:pause --dry-run=client --output json |
    jq '.metadata.name += (range(260) | tostring)' | kubectl create --filename - >/dev/null
}

# Removes the images of the registry from all machines, under all their names.
wipe_images() {
  local machine images
  for machine in "${MACHINES[@]}"; do
    images=(ctr --address "/run/containerd$machine.sock" --namespace k8s.io images)
    "${images[@]}" list >images.list
    awk 'NR == FNR { if ($1 ~ /^registry.test/) pulled[$3]; next } $3 in pulled { print $1 }' images.list images.list |
      xargs --no-run-if-empty "${images[@]}" remove --sync
  done
}

has_pulled() { kubectl get events --field-selector reason=Pulled | grep "Successfully pulled image \"registry.test/shop/app:$1\""; }

test_images_in_use() {
  local tag account=system:serviceaccount:in-use:fleet-zot-reporter
  use_namespace in-use baseline
  {
    install_reporter
    # From its first report on, retention waits for the source.
    run_job fleet-zot-reporter
    deploy_workloads
    # The tag and the manifest take two runs each, after `gcDelay`. Polling the manifest would postpone its removal.
    for _ in {1..5}; do
      sleep 5
      administer gc run
      run_job fleet-zot-reporter
    done
    administer in-use workloads
  } >>tools.log
  same "the reporter's access to secrets" "$(kubectl auth can-i list secrets --as $account || true)" no
  same "the unused image" "$(status_of unused)" 404
  same "the image that runs without its tag" "$(status_of moved)" 200
  same "the tags" "$(curl --silent "http://$REGISTRY:5000/v2/shop/app/tags/list" | jq -r '.tags | join(" ")')" "job moved new old"
  same "the workload of the old image" "$(administer in-use workloads shop/app:old --json | jq -r '.[].workloads[].name')" in-use/Deployment/web
  passed "images in use: the reporter logs in without a secret, and retention removes only the unused image"
  {
    wipe_images
    kubectl delete events --field-selector reason=Pulled
    kubectl rollout restart deployment/stale
    kubectl delete pods --selector app=web
    until_it_works kubectl wait --for condition=Ready pods --selector app=web
    kubectl rollout undo deployment/web
    wait_for_pods
    run_job nightly
    for tag in job moved new old; do until_it_works has_pulled $tag; done
    helm uninstall --wait fleet zot
    kubectl delete namespace in-use
  } >>tools.log
  passed "images in use: with the machines' images wiped, a restarted pod, a rollback and a CronJob pull and start"
}
