apiVersion: v1
kind: ConfigMap
metadata:
  name: later-bom-1
--- # the next file
﻿apiVersion: v1
kind: ConfigMap
metadata:
  name: later-bom-2
